"""Code that repeats a REST request, as a command line and as Python, to copy from a page."""

from __future__ import annotations

import json
from typing import Any

from django.http import HttpRequest
from django.urls import reverse


def posting(request: HttpRequest, view: str, body: dict[str, Any]) -> dict[str, str]:
    """``{"curl", "python"}`` that POST ``body`` to the URL of ``view`` on the request's host.

    The code reads the token from an environment variable, because users paste it elsewhere.
    """
    url = request.build_absolute_uri(reverse(view))
    # A quote inside a quoted word of the shell: close the quotes, add an escaped quote, reopen them.
    escaped_json = json.dumps(body).replace("'", "'\\''")
    curl = (
        f'curl -X POST {url} \\\n  -H "Authorization: Token $TOKEN" \\\n'
        f"  -H 'Content-Type: application/json' \\\n  -d '{escaped_json}'"
    )
    python = (
        "import json, os, urllib.request\n\n"
        f'request = urllib.request.Request("{url}", json.dumps({body}).encode(), {{\n'
        '    "Authorization": "Token " + os.environ["TOKEN"],\n    "Content-Type": "application/json",\n})\n'
        "print(urllib.request.urlopen(request).read().decode())"
    )
    return {"curl": curl, "python": python}
