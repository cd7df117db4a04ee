"""The pages for signing in and out, and for personal API tokens."""

from typing import Any, Final
from urllib.parse import urlsplit

from asgiref.sync import sync_to_async
from django import forms
from django.conf import settings
from django.contrib import messages
from django.core.exceptions import PermissionDenied
from django.http import Http404, HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.urls import reverse
from django.utils.http import url_has_allowed_host_and_scheme
from django.views.decorators.http import require_http_methods, require_POST

from bankweb import prefix
from bankweb.identity import action_log, personal_tokens
from bankweb.identity import sign_in as sessions
from bankweb.identity.action_log import actor_of
from bankweb.identity.passwords import TooManyAttemptsError
from bankweb.identity.roles import RIGHTS
from bankweb.identity.tokens import from_header
from bankweb.rest.snippets import snippet_url

SIGN_IN_HEADER: Final = "Bank-Sign-In"
"""A proxy that has identified the bank's owner sends the bank's token in it (see :mod:`bankweb.jupyter`)."""
WRONG_LINK: Final = "The token in your link is not the token of this bank."
UNSENT: Final = (
    "Your last click did nothing and paid nothing, because you were signed out. You can repeat it."
)
NAME_TAKEN: Final = (
    "You have a token of this name, which was shown only once. Revoke it, or choose another name."
)


@require_http_methods(["GET", "HEAD", "POST"])
async def sign_in(request: HttpRequest) -> HttpResponse:
    """``/sign-in/``: show the sign-in form, or sign the user in."""
    form_data = request.POST
    next_path = _local_path(request, form_data.get("next") or request.GET.get("next", ""))
    next_path, had_token = _without_token(next_path)  # the right one would have signed the user in
    # Signing out leads here without ``next``, and must not sign the user in again.
    is_vouched_for = request.method == "GET" and "next" in request.GET and SIGN_IN_HEADER in request.headers
    unsent = UNSENT if "unsent" in request.GET else ""
    if is_vouched_for and await sessions.sign_in(request, request.headers[SIGN_IN_HEADER]):
        messages.warning(request, unsent, "lasting")  # Django drops an empty message
        return redirect(next_path)
    error, wait_s = "", 0
    token = form_data.get("token", "").strip()
    username = "" if token else form_data.get("username", "").strip()
    if request.method == "POST":
        if username:
            try:
                error = await sessions.sign_in_by_password(request, username, form_data.get("password", ""))
            except TooManyAttemptsError as refusal:
                error, wait_s = str(refusal), refusal.wait_s
        elif not token:
            error = "Enter the token of this bank, or your name and password."
        elif not await sessions.sign_in(request, token):
            error = "This is not the token of this bank."
        if not error:
            return redirect(next_path)
    context = {"error": error or (WRONG_LINK if had_token else ""), "username": username, "next": next_path}
    response = render(request, "sign_in.html", context | {"unsent": unsent}, status=403 if error else 200)
    if wait_s:
        response.status_code, response["Retry-After"] = 429, wait_s
    return response


@require_POST
async def sign_out(request: HttpRequest) -> HttpResponse:
    await sessions.sign_out(request)
    return redirect("sign-in")


def _without_token(path: str) -> tuple[str, bool]:
    """``path`` without the query parameter ``token``, and whether it had that parameter."""
    url = urlsplit(path)
    query = QueryDict(url.query, mutable=True)
    if query.pop("token", None) is None:
        return path, False
    return url._replace(query=query.urlencode()).geturl(), True


def _local_path(request: HttpRequest, path: str) -> str:
    hosts = {request.get_host()}
    is_local = url_has_allowed_host_and_scheme(path, hosts, require_https=request.is_secure())
    return path if is_local and prefix.is_inside(urlsplit(path).path) else reverse("cluster")


class TokenForm(forms.Form):
    name = forms.CharField(label="What is it for?", max_length=80)
    days = forms.IntegerField(
        label="Valid for, in days", min_value=1, max_value=personal_tokens.DAYS_MAX, initial=30
    )


@require_http_methods(["GET", "HEAD", "POST"])
async def tokens(request: HttpRequest) -> HttpResponse:
    """``/tokens/``: the user's personal API tokens, and a form to create one. Template ``tokens.html``.

    Someone who signed in with the bank's token has no personal tokens, and is redirected to ``/people/``.
    """
    if request.method == "POST":
        _require_password_session(request)
    elif actor_of(request) == settings.BANK_ACTOR:
        return redirect("people")
    form, new_token = TokenForm(), ""
    valid_tokens = await sync_to_async(personal_tokens.valid_tokens_of)(request.user)
    if request.method == "POST":
        form = TokenForm(request.POST)
        if form.is_valid() and len(valid_tokens) >= personal_tokens.TOKENS_MAX:
            form.add_error(None, f"You have {len(valid_tokens)} tokens; revoke one first.")
        if form.is_valid() and any(token.name == form.cleaned_data["name"] for token in valid_tokens):
            form.add_error("name", NAME_TAKEN)  # as after a reload of the page that shows the new token
        if form.is_valid():
            name, days = form.cleaned_data["name"], form.cleaned_data["days"]
            new_token = await sync_to_async(personal_tokens.make)(request.user, name, days)
            await action_log.record(actor_of(request), "token", {"name": name, "days": days}, "ok")
            valid_tokens = await sync_to_async(personal_tokens.valid_tokens_of)(request.user)
            form = TokenForm()
    context: dict[str, Any] = {
        "form": form,
        "made": new_token,
        "rows": valid_tokens,
        "rights": RIGHTS,
        "example": f'curl -H "Authorization: Token $TOKEN" {snippet_url(request, "api-nodes")}',
    }
    response = render(request, "tokens.html", context)
    response["Cache-Control"] = "no-store"
    return response


@require_POST
async def revoke(request: HttpRequest, digest: str) -> HttpResponse:
    _require_password_session(request)
    name = await sync_to_async(personal_tokens.revoke)(request.user, digest)
    if not name:
        raise Http404("you have no such token")
    await action_log.record(actor_of(request), "token-revoke", {"name": name}, "ok")
    messages.success(request, f"The token “{name}” is revoked.")
    return redirect("tokens")


def _require_password_session(request: HttpRequest) -> None:
    """Refuse the request unless the user signed in with a password.

    Otherwise a token could be used to create a second token that stays valid longer than the first.
    """
    is_bank_token_user = actor_of(request) == settings.BANK_ACTOR
    if is_bank_token_user or from_header(request.META.get("HTTP_AUTHORIZATION", "")) is not None:
        raise PermissionDenied("tokens are made and revoked by people who sign in with their password")
