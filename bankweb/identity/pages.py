"""The pages for signing in and out."""

from __future__ import annotations

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.utils.http import url_has_allowed_host_and_scheme
from django.views.decorators.http import require_http_methods, require_POST

from bankweb.identity import sign_in as sessions
from bankweb.identity.passwords import TooManyAttemptsError


@require_http_methods(["GET", "HEAD", "POST"])
async def sign_in(request: HttpRequest) -> HttpResponse:
    """``/sign-in/``: show the sign-in form, or sign the user in."""
    form_data = request.POST
    next_path = _local_path(request, form_data.get("next") or request.GET.get("next") or "/")
    error, wait_s = "", 0
    token = form_data.get("token", "").strip()
    username = "" if token else form_data.get("username", "").strip()
    if request.method == "POST":
        if username:
            try:
                error = await sessions.sign_in_by_password(request, username, form_data.get("password", ""))
            except TooManyAttemptsError as refusal:
                error, wait_s = str(refusal), refusal.wait_s
        elif not await sessions.sign_in(request, token):
            error = "This is not the token of this bank."
        if not error:
            return redirect(next_path)
    context = {"error": error, "username": username, "next": next_path}
    response = render(request, "sign_in.html", context, status=403 if error else 200)
    if wait_s:
        response.status_code, response["Retry-After"] = 429, wait_s
    return response


@require_POST
async def sign_out(request: HttpRequest) -> HttpResponse:
    await sessions.sign_out(request)
    return redirect("sign-in")


def _local_path(request: HttpRequest, path: str) -> str:
    hosts = {request.get_host()}
    return path if url_has_allowed_host_and_scheme(path, hosts, require_https=request.is_secure()) else "/"
