"""Builds code snippets for a transaction's page. Users can copy them to send the same transaction again."""

from __future__ import annotations

from typing import Any

from django.http import HttpRequest

from bankweb.rest.snippets import post_snippets


def snippets(request: HttpRequest, about: dict[str, Any]) -> dict[str, str] | None:
    """The code for curl, Python and ``bankshell``, under the keys ``curl``, ``python`` and ``shell``.

    ``about`` is the transaction, as :func:`bankweb.ledger.history.describe` returns it. The result is None
    if its legs (the changes to its accounts) are not stored.
    """
    if not about["legs"]:
        return None
    if about["amount"] is None:  # not a simple transfer
        body: dict[str, Any] = {"legs": about["legs"]}
        shell_command = f"# bankshell sends two-leg transfers only; this one has {len(about['legs'])} legs"
    else:
        body = {name: about[name] for name in ("sender", "receiver", "amount")}
        shell_command = f"send {about['sender']} {about['receiver']} {about['amount']}"
    curl_and_python = post_snippets(request, "api-transactions", body)
    return {**curl_and_python, "shell": shell_command}
