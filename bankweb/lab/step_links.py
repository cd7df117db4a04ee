"""URLs of the step page."""

from __future__ import annotations

from urllib.parse import urlencode

from django.urls import reverse


def link(board: dict[str, str], moves: list[str], **more: str) -> str:
    """The URL of the page after ``moves``. ``more``: further parameters."""
    query = {**board, **({"moves": ",".join(moves)} if moves else {}), **more}
    return f"{reverse('step')}?{urlencode(query, safe=',')}" if query else reverse("step")
