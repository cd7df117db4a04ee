"""Code that repeats a transaction, to copy from its page: for curl, Python and ``bankshell``."""

from __future__ import annotations

from typing import Any

from django.http import HttpRequest

from bankweb.rest.snippets import posting


def snippets(request: HttpRequest, about: dict[str, Any]) -> dict[str, str] | None:
    """``{"curl", "python", "shell"}`` for the transaction ``about``; None if it has no legs.

    ``about`` is a dict from :mod:`bankweb.ledger.history`.
    """
    if not about["legs"]:
        return None
    if about["amount"] is None:
        body: dict[str, Any] = {"legs": about["legs"]}
        shell = f"# bankshell sends two-leg transfers only; this one has {len(about['legs'])} legs"
    else:
        body = {name: about[name] for name in ("sender", "receiver", "amount")}
        shell = f"send {about['sender']} {about['receiver']} {about['amount']}"
    return {**posting(request, "api-transactions", body), "shell": shell}
