"""A recording as one HTML file, which plays in any browser without a site or a network.

The file is the site's page for the recording, with its styles, scripts, icons and events inlined. Within the
file, ``static/js/feed/saved.js`` answers the requests that the scripts would otherwise send to the site.
"""

import gzip
import json
import re
from base64 import b64encode
from pathlib import Path, PurePosixPath
from posixpath import normpath
from typing import Any, Final

import msgspec
from django.contrib.staticfiles import finders
from django.dispatch import Signal
from django.http import HttpRequest
from django.template.loader import render_to_string

from bankweb.observatory.recording_exports import state_before
from bankweb.rest.problems import Problem
from consensus.trace.events import TraceEvent
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.reader import Recording

PAGE: Final = "page"
_DESCRIPTION: Final = "a web page: one HTML file that plays in any browser, without a site"
EXPORTS: Final = {PAGE: _DESCRIPTION, **{name: form.use for name, form in EXPORT_FORMATS.items()}}
saving: Final = Signal()
"""Sent when a page is saved, so that other Django apps can add the data that the page would fetch from them.

Each receiver returns a name and its JSON.
"""
EVENTS_MAX: Final = 200_000
ENTRIES: Final = (
    "feed/saved.js",
    "main.js",
    "pages/cluster.js",
    "pages/judgedrun.js",
    "panels/momentmap.js",
    "panels/recall.js",
    "panels/scenariosteps.js",
    "stage/episodes.js",
    "panels/drawings.js",
)
"""The JavaScript modules that the page loads directly. All others are found by following their imports."""
JSON_FILES: Final = ("base/sentences.json", "shell/glossary.json")
_RELATIVE_IMPORT: Final = re.compile(r'\b(?:from|import)\s*\(?\s*"(\.{1,2}/[^"]+\.js)"')
_STYLESHEET_LINK: Final = re.compile(r'<link rel="stylesheet"\s+href="[^"]*/(css/\w+)[^"]*">')
_SCRIPT: Final = re.compile(r"<script\b.*?</script>", re.DOTALL)
_ICON_FILE: Final = re.compile(r'"[^"#]*icons[^"#/]*\.svg(#|")')
_MENU_ICON: Final = re.compile(r'<symbol id="(?:menu|keys)".*?</symbol>')
"""The icons of the menu. A saved page has no menu, and their ids would clash with those of other elements."""
_CSRF_INPUT: Final = re.compile(r'<input type="hidden" name="csrfmiddlewaretoken"[^>]*>')
_SITE_URL_ATTRIBUTE: Final = re.compile(r'\b(?:href|action|hx-[a-z]+)="/[^"]*"')
_FONT_FILE: Final = re.compile(r'(?<=url\(")\.\./([^"]+\.woff2)')


def saved_page(
    request: HttpRequest | None, context: dict[str, Any], path: Path, first: int, last: int
) -> str:
    """The page of the recording at ``path`` with its events from ``first`` to ``last`` (UTC microseconds)."""
    html = render_to_string(context["template"], {**context, "saved": True, "actor": ""}, request)
    html = _SCRIPT.sub("", html)
    html = _STYLESHEET_LINK.sub(lambda match: f"<style>{_with_fonts(match[1] + '.css')}</style>", html)
    # The icons are inlined below, so "icons.svg#name" becomes "#name".
    html = _ICON_FILE.sub(lambda match: '"#' if match[1] == "#" else '""', html)
    # Remove what works only with a site: CSRF tokens and URLs of the site.
    html = _CSRF_INPUT.sub("", html)
    html = _SITE_URL_ATTRIBUTE.sub("", html)
    icons = _MENU_ICON.sub("", _static_text("icons.svg")).replace("<svg", "<svg hidden", 1)
    theme_script = f"<script>{_static_text('js/shell/savedtheme.js')}</script>"
    import_map = f'<script type="importmap">{json.dumps({"imports": _module_data_urls()})}</script>'
    main_script = '<script type="module">import "bank/feed/saved.js"; import "bank/main.js";</script>'
    encoded_data = _encode_page_data(context, path, first, last)
    data_script = f'<script type="application/gzip" id="saved">{encoded_data}</script>'
    html = html.replace("</head>", f"{theme_script}{import_map}</head>", 1)
    return html.replace("</body>", f"{icons}{data_script}{main_script}</body>", 1)


def _static_text(name: str) -> str:
    return Path(finders.find(name)).read_text(encoding="utf-8")


def _with_fonts(stylesheet: str) -> str:
    def data_url(match: re.Match[str]) -> str:
        return f"data:font/woff2;base64,{b64encode(Path(finders.find(match[1])).read_bytes()).decode()}"

    return _FONT_FILE.sub(data_url, _static_text(stylesheet))


def _module_data_urls() -> dict[str, str]:
    """The import map: each module that the page needs, with its text as a data URL."""
    imports: dict[str, str] = {}
    to_visit = list(ENTRIES)
    while to_visit:
        name = to_visit.pop()
        if f"bank/{name}" in imports:
            continue
        text = _static_text(f"js/{name}")
        for specifier in set(_RELATIVE_IMPORT.findall(text)):
            dependency = normpath(str(PurePosixPath(name).parent / specifier))
            to_visit.append(dependency)
            text = text.replace(f'"{specifier}"', f'"bank/{dependency}"')
        # A data URL cannot be the base of relative URLs, so give the module a placeholder URL.
        text = text.replace("import.meta.url", json.dumps(f"https://saved.invalid/{name}"))
        imports[f"bank/{name}"] = f"data:text/javascript;base64,{b64encode(text.encode()).decode()}"
    return imports


def _encode_page_data(context: dict[str, Any], path: Path, first: int, last: int) -> str:
    """The data that ``saved.js`` serves: a gzipped JSON object, in Base64."""
    recording = Recording(path)
    state = state_before(recording, first)
    events: list[TraceEvent] = []
    for _, line in recording.raw_between(first, last):
        events.append(msgspec.json.decode(line))
        if len(events) > EVENTS_MAX:
            raise Problem(
                "conflict", f"This part has more than {EVENTS_MAX:,} events. Choose a shorter one.", "from"
            )
    summary = msgspec.structs.replace(context["recording"], start=first, end=last)
    files = {Path(name).name: json.loads(_static_text(f"js/{name}")) for name in JSON_FILES}
    files |= context.get("files", {"tales": []})
    payload = msgspec.json.encode(
        {"recording": summary, "state": state, "files": files, **in_columns(events)}
    )
    return b64encode(gzip.compress(payload, compresslevel=6, mtime=0)).decode()


def in_columns(events: list[TraceEvent]) -> dict[str, Any]:
    """The events in a form that compresses better; ``static/js/feed/columns.js`` restores them.

    Events with the same kind and fields share a table, which has a list of values per field. ``order`` holds
    the index of each event's table. The sequence number ``q`` and the timestamp ``ts`` are stored as
    differences from the previous event.
    """
    table_indexes: dict[tuple[str, ...], int] = {}
    tables: list[dict[str, list[Any]]] = []
    order: list[int] = []
    previous_q = previous_ts = 0
    for event in events:
        kind_and_fields = (event["k"], *event.keys())
        table_index = table_indexes.setdefault(kind_and_fields, len(tables))
        if table_index == len(tables):
            tables.append({name: [] for name in event})
        order.append(table_index)
        differences = {"q": event["q"] - previous_q, "ts": event["ts"] - previous_ts}
        for name, value in {**event, **differences}.items():
            tables[table_index][name].append(value)
        previous_q, previous_ts = event["q"], event["ts"]
    return {"tables": tables, "order": order}
