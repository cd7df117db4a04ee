"""Disables every form that the user is not allowed to submit, in the rendered HTML of a page.

The URLconf defines the role that each form's target requires, so templates need no permission checks.
The content of a forbidden form is wrapped in a disabled ``fieldset``, which works without JavaScript. The
fieldset's ``title`` tells the user why the form is disabled.
"""

from __future__ import annotations

import re
from functools import lru_cache
from html import escape
from typing import Final
from urllib.parse import urlsplit

from django.http import HttpRequest, HttpResponse
from django.urls import Resolver404, resolve

from bankweb.identity.roles import UNMARKED, Person, RequiredRoles, refusal, required_roles_of

_POST_FORM: Final = re.compile(
    r'(<form\b(?=[^>]*\smethod="post")[^>]*>)(.*?)(</form>)', re.DOTALL | re.IGNORECASE
)
_ACTION_ATTRIBUTE: Final = re.compile(r'\saction="([^"]*)"')


def disable(request: HttpRequest, response: HttpResponse, person: Person) -> None:
    """Disable the forms in an HTML response that ``person`` may not submit."""
    if response.streaming or not response.get("Content-Type", "").startswith("text/html"):
        return

    def disable_if_forbidden(form_match: re.Match[str]) -> str:
        start_tag, content, end_tag = form_match.groups()
        action = _ACTION_ATTRIBUTE.search(start_tag)
        path = urlsplit(action[1]).path if action else ""
        required_role = _required_roles(path or request.path_info).changing  # the role for POST
        if person.role >= required_role:
            return form_match[0]
        reason = escape(refusal(person, required_role))
        fieldset = f'<fieldset class="not-allowed" disabled title="{reason}">{content}</fieldset>'
        return f"{start_tag}{fieldset}{end_tag}"

    html = response.content.decode()
    new_html = _POST_FORM.sub(disable_if_forbidden, html)
    if new_html != html:
        response.content = new_html.encode()


@lru_cache(maxsize=1_000)
def _required_roles(path: str) -> RequiredRoles:
    try:
        return required_roles_of(resolve(path).func)
    except Resolver404:
        return UNMARKED
