"""Disables the forms on a page that the user is not allowed to submit.

The required roles come from the URLconf, so templates need no checks and cannot forget one. The form's
content is wrapped in a disabled ``fieldset``, which needs no JavaScript. Its title gives the reason.
"""

from __future__ import annotations

import re
from functools import lru_cache
from html import escape
from typing import Final
from urllib.parse import urlsplit

from django.http import HttpRequest, HttpResponse
from django.urls import Resolver404, resolve

from bankweb.identity.roles import Needs, Person, Role, needs_of, refusal

_POST_FORM: Final = re.compile(
    r'(<form\b(?=[^>]*\smethod="post")[^>]*>)(.*?)(</form>)', re.DOTALL | re.IGNORECASE
)
_ACTION: Final = re.compile(r'\saction="([^"]*)"')


def disable(request: HttpRequest, response: HttpResponse, person: Person) -> None:
    """Disable the forms in an HTML response that ``person`` may not submit."""
    if response.streaming or not response.get("Content-Type", "").startswith("text/html"):
        return

    def disable_if_forbidden(form: re.Match[str]) -> str:
        start_tag, content, end_tag = form.groups()
        action = _ACTION.search(start_tag)
        path = urlsplit(action[1]).path if action else ""
        needed = _needs_at(path or request.path_info).changing
        if person.role >= needed:
            return form[0]
        reason = escape(refusal(person, needed))
        fieldset = f'<fieldset class="not-allowed" disabled title="{reason}">{content}</fieldset>'
        return f"{start_tag}{fieldset}{end_tag}"

    text = response.content.decode()
    changed = _POST_FORM.sub(disable_if_forbidden, text)
    if changed != text:
        response.content = changed.encode()


@lru_cache(maxsize=1_000)
def _needs_at(path: str) -> Needs:
    try:
        return needs_of(resolve(path).func)
    except Resolver404:
        return Needs(Role.ADMIN, Role.ADMIN)
