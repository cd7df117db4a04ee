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

_FORM: Final = re.compile(r'(<form\b(?=[^>]*\smethod="post")[^>]*>)(.*?)(</form>)', re.DOTALL | re.IGNORECASE)
_ACTION: Final = re.compile(r'\saction="([^"]*)"')


def disable(request: HttpRequest, response: HttpResponse, person: Person) -> None:
    """Disable the forms in an HTML response that ``person`` may not submit."""
    if response.streaming or not response.get("Content-Type", "").startswith("text/html"):
        return

    def replaced(form: re.Match[str]) -> str:
        action = _ACTION.search(form[1])
        path = urlsplit(action[1]).path if action else ""
        needed = _needs_at(path or request.path_info).changing
        if person.role >= needed:
            return form[0]
        why = escape(refusal(person, needed))
        return f'{form[1]}<fieldset class="not-allowed" disabled title="{why}">{form[2]}</fieldset>{form[3]}'

    text = response.content.decode()
    changed = _FORM.sub(replaced, text)
    if changed != text:
        response.content = changed.encode()


@lru_cache(maxsize=1_000)
def _needs_at(path: str) -> Needs:
    try:
        return needs_of(resolve(path).func)
    except Resolver404:
        return Needs(Role.ADMIN, Role.ADMIN)
