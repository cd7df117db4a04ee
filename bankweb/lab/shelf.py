"""What Learn offers, for its page and for the sandbox's script."""

from __future__ import annotations

from typing import Any

import msgspec
from django.urls import reverse

from consensus.simulation.sandbox.stories import puzzles, stories


def shelf() -> dict[str, Any]:
    """A story's ``scenario`` is the address of its counterpart on real processes."""
    listed: list[dict[str, Any]] = msgspec.to_builtins(stories(), str_keys=True)
    for story in listed:
        story["scenario"] = story["scenario"] and reverse("scenario", args=[story["scenario"]])
    return {"stories": listed, "puzzles": msgspec.to_builtins(puzzles())}
