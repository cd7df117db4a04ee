"""The page on which admins add people, and change their roles and passwords."""

import os
from pathlib import Path
from typing import Any, Final

from asgiref.sync import sync_to_async
from django import forms
from django.conf import settings
from django.contrib import messages
from django.contrib.auth import aupdate_session_auth_hash
from django.contrib.auth.forms import UserCreationForm
from django.contrib.auth.models import Group
from django.contrib.auth.password_validation import validate_password
from django.core.paginator import Paginator
from django.db import transaction
from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods, require_POST

from bankweb.identity import action_log, personal_tokens
from bankweb.identity.action_log import actor_of
from bankweb.identity.action_words import deed_of, remark_on
from bankweb.identity.models import Action
from bankweb.identity.roles import GROUP_ROLES, RIGHTS, Role, role_of
from bankweb.identity.sign_in import people
from bankweb.rest.snippets import snippet_url
from consensus.project import shell_word

ACTIONS_SHOWN: Final = 20
ROLE_LABELS: Final = {
    Role.VIEWER: "viewer: watches",
    Role.TELLER: "teller: also pays",
    Role.OPERATOR: "operator: also operates the bank",
    Role.ADMIN: "admin: also manages people",
    Role.NOBODY: "no access",
}
_ROLE_CHOICES: Final = [(role.name.lower(), label) for role, label in ROLE_LABELS.items()]


class NewPersonForm(UserCreationForm):
    role = forms.ChoiceField(choices=_ROLE_CHOICES[:-1])

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        for name, label in (("username", "Name"), ("password1", "Password"), ("password2", "Password again")):
            self.fields[name].label, self.fields[name].help_text = label, ""
        self.fields["username"].widget.attrs |= {"autofocus": False, "autocomplete": "off"}

    def clean_username(self) -> str:
        if self.cleaned_data["username"].lower() == settings.BANK_ACTOR:
            raise forms.ValidationError("This name stands for the bank's token.")
        return str(super().clean_username())


class ChangeForm(forms.Form):
    role = forms.ChoiceField(choices=_ROLE_CHOICES)
    password = forms.CharField(required=False, strip=False)

    def __init__(self, data: Any, user: Any) -> None:
        super().__init__(data)
        self._user = user

    def clean_password(self) -> str:
        password: str = self.cleaned_data["password"]
        if password:
            validate_password(password, self._user)
        elif _awaits_password(self._user) and self.cleaned_data.get("role", "nobody") != "nobody":
            raise forms.ValidationError(f"{self._user.username} has no password yet, so choose one too.")
        return password


def _awaits_password(user: Any) -> bool:
    """Whether ``user`` is inactive and has no password. A restore adds missing users in this state."""
    return not user.is_active and not user.has_usable_password()


@sync_to_async
def _actions(query: str, page_number: str | None) -> dict[str, Any]:
    """One page of the actions whose person, command, arguments or result contain ``query``."""
    matches = Q()
    for field in ("actor", "command", "arguments", "result") if query else ():
        matches |= Q(**{f"{field}__icontains": query})
    page = Paginator(Action.objects.filter(matches), ACTIONS_SHOWN).get_page(page_number)
    return {"query": query, "log": page, "actions": [(one, deed_of(one), remark_on(one)) for one in page]}


@require_http_methods(["GET", "HEAD", "POST"])
async def people_page(request: HttpRequest) -> HttpResponse:
    """``/people/``: everybody who may sign in, and the latest actions. A POST adds a person."""
    form = NewPersonForm(request.POST if request.method == "POST" else None)
    if await sync_to_async(_add)(form):
        name, role = form.cleaned_data["username"], form.cleaned_data["role"]
        await action_log.record(actor_of(request), "person", {"name": name, "role": role}, "ok")
        messages.success(request, f"{name} can now sign in.")
        return redirect("people")
    rows = await sync_to_async(_rows)()
    context = {
        "form": form,
        "roles": _ROLE_CHOICES,
        "rights": RIGHTS,
        "bank_actor": settings.BANK_ACTOR,
        "example": _request_with_the_banks_token(request) if actor_of(request) == settings.BANK_ACTOR else "",
        "people": rows,
        "admitted": sum(role != "nobody" for _, role, _ in rows),
        **await _actions(request.GET.get("q", "").strip(), request.GET.get("page")),
    }
    return render(request, "people.html", context, status=422 if form.is_bound else 200)


@require_POST
async def change_person(request: HttpRequest, person: int) -> HttpResponse:
    user = await people().filter(pk=person).afirst()
    if user is None:
        raise Http404("there is no such person")
    form = ChangeForm(request.POST, user)
    if not await sync_to_async(form.is_valid)():
        reasons = " ".join(error for errors in form.errors.values() for error in errors)
        messages.error(request, f"Nothing was changed. {reasons}")
        return redirect("people")
    role, password = Role[form.cleaned_data["role"].upper()], form.cleaned_data["password"]
    steps_down = user.pk == request.user.pk and role != Role.ADMIN
    if steps_down and "sure" not in request.POST:
        if password:  # the question's form must not carry it
            await _change(request, user, Role.ADMIN, password)
        consequence = f"You would be {role.phrase}." if role else "You could no longer sign in."
        return render(request, "own_role.html", {"new_role": role.name.lower(), "consequence": consequence})
    await _change(request, user, role, password)
    return redirect("cluster" if steps_down else "people")


async def _change(request: HttpRequest, user: Any, role: Role, password: str) -> None:
    former_role = (await sync_to_async(role_of)(user)).name.lower()
    await sync_to_async(_store)(user, role, password)
    if password and user.pk == request.user.pk:
        await aupdate_session_auth_hash(request, user)
    arguments = {"name": user.username, "role": role.name.lower(), "new_password": bool(password)}
    await action_log.record(
        actor_of(request), "person-change", arguments | {"former_role": former_role}, "ok"
    )
    now = f"is {role.phrase}" if role else "has no access"
    messages.success(request, f"{user.username} {now}{', with a new password' if password else ''}.")


def _request_with_the_banks_token(request: HttpRequest) -> str:
    """An example ``curl`` command that uses the bank's token.

    The command reads the token from its file or environment variable, so that the page does not show it.
    """
    file = shell_word(Path(settings.BANK_DATA) / "token")
    token = "$PAXOS_BANK_TOKEN" if os.environ.get("PAXOS_BANK_TOKEN") else f"$(cat {file})"
    return f'curl -H "Authorization: Token {token}" {snippet_url(request, "api-nodes")}'


def _rows() -> list[tuple[Any, str, bool]]:
    return [
        (user, role_of(user).name.lower(), _awaits_password(user)) for user in people().order_by("username")
    ]


def _add(form: NewPersonForm) -> bool:
    if not form.is_valid():
        return False
    _store(form.save(commit=False), Role[form.cleaned_data["role"].upper()])
    return True


def _store(user: Any, role: Role, password: str = "") -> None:
    if password:
        user.set_password(password)
    user.is_active = role != Role.NOBODY
    user.is_superuser = user.is_staff = role == Role.ADMIN
    with transaction.atomic():
        user.save()
        for group_role in GROUP_ROLES:
            group, _ = Group.objects.get_or_create(name=group_role.name.lower())
            (user.groups.add if role == group_role else user.groups.remove)(group)


@transaction.atomic
def admit(name: str, role: Role, days: int, actor: str) -> str:
    """Return a new token of the user ``name``, who is added without a password if need be.

    Raises ValidationError if the name or ``days`` is invalid, or if the user has another role.
    """
    if not 1 <= days <= personal_tokens.DAYS_MAX:
        raise forms.ValidationError(f"--days: must be 1–{personal_tokens.DAYS_MAX}, not {days}")
    if name.lower() == settings.BANK_ACTOR:
        raise forms.ValidationError(f"the name {name} stands for the bank's token")
    user = people().filter(username__iexact=name).first()
    if user is None:
        user = people().model(username=name, is_active=False)
        user.set_unusable_password()
        user.full_clean()
    if _awaits_password(user):
        _store(user, role)
        action_log.insert(actor, "person", {"name": user.username, "role": role.name.lower()})
    elif (present := role_of(user)) != role:
        has = f"is {present.phrase}" if present else "has no access"
        raise forms.ValidationError(f"{user.username} {has}, not {role.phrase}; change that under People")
    if len(personal_tokens.valid_tokens_of(user)) >= personal_tokens.TOKENS_MAX:
        raise forms.ValidationError(f"{user.username} has {personal_tokens.TOKENS_MAX} tokens already")
    title = f"for {user.username}"
    action_log.insert(actor, "token", {"name": title, "days": days})
    return personal_tokens.make(user, title, days)
