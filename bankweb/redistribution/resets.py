"""Describes the last reset of the bank: when it was, and who asked for it.

The time comes from :func:`bankweb.redistribution.traffic.loads`, which watches the nodes' reports for resets.
The user or scenario comes from the action log.
"""

from __future__ import annotations

import datetime

from bankweb import store
from bankweb.identity.models import Action
from bankweb.redistribution.traffic import loads

UNNAMED_ACTORS = ("", "local")
"""Actors in the action log that are not user names."""


def reset_at() -> datetime.datetime:
    """When the bank was reset; 1970 if no reset is recorded."""
    return datetime.datetime.fromtimestamp(loads().reset_ms / 1_000, datetime.UTC)


async def reset_in_words() -> str:
    """A sentence that describes the last reset; "" if none is recorded."""
    if not loads().reset_ms:
        return ""
    last_reset_action = await store.read(Action.objects.filter(command="reset").first)
    scenario = last_reset_action.arguments.get("scenario") if last_reset_action is not None else None
    by_whom = ""
    if scenario:
        by_whom = f" by the scenario “{scenario}”"
    elif last_reset_action is not None and last_reset_action.actor not in UNNAMED_ACTORS:
        by_whom = f" by {last_reset_action.actor}"
    return (
        f"The bank was reset on {reset_at():%b %-d, %H:%M:%S} UTC{by_whom}: every account went back to its"
        " first cluster, and earlier moves are not listed."
    )
