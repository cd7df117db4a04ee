"""Serves the manual. In a checkout, a subprocess builds it into the data folder for its first reader."""

import asyncio
import mimetypes
import re
import subprocess
import sys
from base64 import b64encode
from hashlib import sha256
from pathlib import Path
from typing import Final

from django.conf import settings
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils.cache import get_conditional_response, set_response_etag
from django.utils.csp import CSP, build_policy
from django.views.decorators.http import require_safe

from bankweb.manual.build import SHIPPED
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

BUILD_COMMAND: Final = (sys.executable, "-m", "bankweb.manual.build", "--lenient")
PATIENCE_S: Final = 1.0
"""How long a request waits for the build, before it gets a page that shows progress."""
_INLINE_SCRIPT: Final = re.compile(rb"<script>(.*?)</script>", re.DOTALL)

_builds: dict[Path, asyncio.Task[str]] = {}


@require_safe
async def manual(request: HttpRequest, name: str = "index.html") -> HttpResponse:
    """``/manual/``: a file of the manual, or a notice while the manual is being built or failed to build."""
    if SHIPPED.exists():
        return await asyncio.to_thread(_file_response, request, SHIPPED, name)
    folder = settings.BANK_DATA / "manual"
    if folder not in _builds:
        _builds[folder] = asyncio.create_task(_build(settings.BANK_DATA))
    build = _builds[folder]
    await asyncio.wait([build], timeout=PATIENCE_S)
    if build.done():
        if not build.result() and (folder / "index.html").exists():
            return await asyncio.to_thread(_file_response, request, folder, name)
        _builds.pop(folder, None)  # it has failed or was deleted, so the next request builds it again
        if build.result():
            context = {"error": build.result(), "docs": settings.BASE_DIR / "docs"}
            return render(request, "manual.html", context, status=503)
    response = render(request, "manual.html", status=202)
    response["Refresh"] = "1"
    return response


async def _build(data_folder: Path) -> str:
    """Build the manual in a subprocess. Returns why the build failed, or "" if it succeeded."""
    try:
        process = await asyncio.create_subprocess_exec(
            *BUILD_COMMAND,
            data_folder,
            cwd=settings.BASE_DIR,
            stderr=subprocess.PIPE,
            preexec_fn=make_die_with_parent_hook(),
        )
    except OSError as error:
        return str(error)
    _, messages = await process.communicate()
    if process.returncode == 0:
        return ""
    last_line = messages.decode(errors="replace").strip().rpartition("\n")[2]
    return last_line or f"The build ended with status {process.returncode}."


def _file_response(request: HttpRequest, folder: Path, name: str) -> HttpResponse:
    try:
        file = (folder / name).resolve()
        if not file.is_relative_to(folder.resolve()):
            raise Http404
        content = file.read_bytes()
    except (OSError, ValueError) as error:
        raise Http404 from error
    response = HttpResponse(content, content_type=mimetypes.guess_type(name)[0] or "application/octet-stream")
    response["Cache-Control"] = "private, no-cache"
    response = get_conditional_response(request, set_response_etag(response).get("ETag"), response=response)
    # The theme has inline scripts, and the diagrams have inline styles.
    scripts = _INLINE_SCRIPT.findall(content) if file.suffix == ".html" else []
    hashes = [f"'sha256-{b64encode(sha256(script).digest()).decode()}'" for script in scripts]
    inline = {"script-src": [CSP.SELF, *hashes], "style-src": [CSP.SELF, CSP.UNSAFE_INLINE]}
    response["Content-Security-Policy"] = build_policy(settings.SECURE_CSP | inline)
    return response
