"""Code snippets that users can copy from a page to send a REST request with curl or Python."""

from __future__ import annotations

import json
from typing import Any

from django.http import HttpRequest
from django.urls import reverse


def post_snippets(
    request: HttpRequest, view: str, body: dict[str, Any], *view_args: object
) -> dict[str, str]:
    """Two snippets that POST ``body`` to the URL named ``view``, under the keys ``curl`` and ``python``.

    The URL has the host of ``request``. The snippets do not contain the API token, because users paste them
    elsewhere. They read it from an environment variable.
    """
    url = request.build_absolute_uri(reverse(view, args=view_args))
    # Escape each single quote for the shell: close the quoted string, add an escaped quote, and reopen it.
    escaped_json = json.dumps(body).replace("'", "'\\''")
    curl_command = (
        f'curl -X POST {url} \\\n  -H "Authorization: Token $TOKEN" \\\n'
        f"  -H 'Content-Type: application/json' \\\n  -d '{escaped_json}'"
    )
    python_code = (
        "import json, os, urllib.request\n\n"
        f'request = urllib.request.Request("{url}", json.dumps({body}).encode(), {{\n'
        '    "Authorization": "Token " + os.environ["TOKEN"],\n    "Content-Type": "application/json",\n})\n'
        "print(urllib.request.urlopen(request).read().decode())"
    )
    return {"curl": curl_command, "python": python_code}
