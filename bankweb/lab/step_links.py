"""Builds URLs of ``/lab/step/``, the page on which a visitor steps through a simulated cluster by hand."""

from __future__ import annotations

from urllib.parse import urlencode

from django.urls import reverse


def link(board: dict[str, str], moves: list[str], **more: str) -> str:
    """The URL that shows the state after ``moves``."""
    moves_parameter = {"moves": ",".join(moves)} if moves else {}
    query = board | moves_parameter | more
    return f"{reverse('step')}?{urlencode(query, safe=',')}" if query else reverse("step")
