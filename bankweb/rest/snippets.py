"""Code snippets that users can copy from a page to send a REST request with curl or Python."""

import json
import secrets
from collections.abc import Sequence
from typing import Any

from django.conf import settings
from django.http import HttpRequest
from django.urls import reverse


def snippet_url(request: HttpRequest, view: str, *view_args: object) -> str:
    """The whole URL at which a program reaches ``view``."""
    return request.build_absolute_uri(settings.BANK_SNIPPET_ORIGIN + reverse(view, args=view_args))


def post_snippets(
    request: HttpRequest, view: str, body: dict[str, Any], *view_args: object, key: str = ""
) -> dict[str, str]:
    """Two snippets that POST ``body`` to the URL named ``view``, under the keys ``curl`` and ``python``.

    The snippets do not contain the API token, because users paste them elsewhere. They read it from an
    environment variable. With an Idempotency-Key, they take effect once, however often they run.
    """
    url = snippet_url(request, view, *view_args)
    headers = {"Content-Type": "application/json"}
    if key:
        headers["Idempotency-Key"] = key
    # Escape each single quote for the shell: close the quoted string, add an escaped quote, and reopen it.
    escaped_json = json.dumps(body).replace("'", "'\\''")
    curl_command = (
        f'curl -X POST {url} \\\n  -H "Authorization: Token $TOKEN" \\\n'
        + "".join(f"  -H '{name}: {value}' \\\n" for name, value in headers.items())
        + f"  -d '{escaped_json}'"
    )
    python_code = (
        "import json, os, urllib.request\n\n"
        f'request = urllib.request.Request("{url}", json.dumps({body}).encode(), {{\n'
        '    "Authorization": "Token " + os.environ["TOKEN"],\n'
        + "".join(f'    "{name}": "{value}",\n' for name, value in headers.items())
        + "})\nprint(urllib.request.urlopen(request).read().decode())"
    )
    return {"curl": curl_command, "python": python_code}


def payment_snippets(
    request: HttpRequest, legs: Sequence[Sequence[int]], reference: str | None
) -> dict[str, str]:
    """Snippets that send a payment with these ``legs``, as [account, delta]; none if ``legs`` is empty."""
    if not legs:
        return {}
    body: dict[str, Any] = {"legs": legs}
    shell, key = {}, f"{secrets.token_hex(16)}-1"  # the shell needs a key in the form of an id
    if len(legs) == 2 and legs[0][1] < 0:
        (sender, _), (receiver, amount) = legs
        body = {"sender": sender, "receiver": receiver, "amount": amount}
        site = f'--site {snippet_url(request, "cluster")} --token "$TOKEN"'
        shell = {"shell": f"echo send {sender} {receiver} {amount} {key} | paxos-bank bankshell {site}"}
    if reference:
        body["reference"], shell = reference, {}  # the shell sends no references
    return post_snippets(request, "api-transactions", body, key=key) | shell
