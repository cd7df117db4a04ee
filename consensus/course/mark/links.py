"""Finds the sandbox links in a student's answer, which is text or HTML, and may be mangled by mail or forms.

It repairs the same damage as static/js/sandbox/mend.js, so a link that opens on the page is also marked.
"""

import html
import re
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, unquote

CELL_CHARS_MAX: Final = 100_000
"""How many characters of a cell are searched for links.

Even a very long link, with six branches of 100 moves each, needs only a fifth of that.
"""
_ESCAPES_MAX: Final = 3
_FIELDS: Final = "exercise|one|bank|map|nets|rule|story|moves|title|at"
_HREF: Final = re.compile(r"""href\s*=\s*(?:"([^"]*)"|'([^']*)')""", re.IGNORECASE)
_INVISIBLE: Final = re.compile(r"</?(?:wbr|span|b|i|u|em|strong)\b[^<>]*>|[\u00ad\u200b]", re.IGNORECASE)
_BREAK: Final = re.compile(r"<br ?/?>\n?", re.IGNORECASE)
_REDIRECTION: Final = re.compile(
    r'[?&](?:url|q|u)=(https?(?:%3A|:)[^&\s<>"#]*)(?:&[^\s<>"]*)?', re.IGNORECASE
)
_FRAGMENT: Final = re.compile(
    rf"""(?:\#|%23|^)((?:{_FIELDS})(?:=|%(?:25)*3D)(?:
        moves=(?:[a-z]+\ [0-9]|move\ [A-Za-e])[\w\ .,-]*  # its pluses have become spaces
        | [^\s<>"\]]
        | \n(?=[\w.,%-]{{0,40}}[+&=])     # a mail program has broken the line
    )*)""",
    re.VERBOSE,
)
_ADDRESS: Final = re.compile(r"https?://[\w.:~%/\[\]-]+(?=(?:\?[^\s#]*)?$)", re.ASCII)
_ADDRESS_CHARS_MAX: Final = 300
_AMPERSAND: Final = re.compile(r"&(?:(?:amp|(?:#|%23)(?:0*38|x0*26))(?:;|%3B))+", re.IGNORECASE)
_TRACKING: Final = re.compile(r"[?&](?:utm_\w+|mc_[ce]id|fbclid|gclid)=[^&]*")
_UP_TO_PUNCTUATION: Final = re.compile(r".*[^\W_]|", re.DOTALL)


class Link(NamedTuple):
    """A link to a sandbox. ``address`` is the part before the ``#``, if that is a web address.

    ``is_cut`` says that the moves contain an ellipsis, so the link was shortened.
    """

    address: str
    fields: dict[str, str]
    is_cut: bool

    def listed(self, name: str) -> tuple[str, ...]:
        return tuple(part.strip() for part in self.fields.get(name, "").split(",") if part.strip())


def links_in(cell: str) -> list[Link]:
    """The sandbox links in a cell. Targets of HTML anchors come last, since their text may be shortened."""
    text = cell[:CELL_CHARS_MAX].strip()
    if not re.search("[=%&]", text):
        return []
    if "\\," in text:  # Canvas puts commas between the blanks of a question, and escapes the others
        text = ",".join(part.replace(",", " <> ") for part in text.split("\\,"))
    text = re.sub("[,;](?=https?://)", lambda found: f"{found[0]} ", text)
    for _ in range(_ESCAPES_MAX):
        text = re.sub(r"&#?\w{1,8};", lambda entity: html.unescape(entity[0]), text)
    targets = [(double or single).replace(" ", "+") for double, single in _HREF.findall(text)]
    text = _BREAK.sub("\n", _INVISIBLE.sub("", _HREF.sub("", text)))
    text = _REDIRECTION.sub(lambda found: f" {unquote(found[1])}", " <> ".join([text, *targets]))
    return [
        _link_of(text[max(0, found.start() - _ADDRESS_CHARS_MAX) : found.start()], found[1])
        for found in _FRAGMENT.finditer(text)
    ]


def _link_of(before: str, fragment: str) -> Link:
    for _ in range(_ESCAPES_MAX):
        fragment = fragment if "=" in fragment else unquote(fragment)
    fields: dict[str, str] = {}
    is_cut = False
    for given_name, given in parse_qsl(_TRACKING.sub("", _AMPERSAND.sub("&", fragment))):
        name = "".join(given_name.split())
        value = re.sub("[\r\n\u00ad\u200b]", "", unquote(given).replace("+", " "))
        is_cut |= name == "moves" and ("…" in value or "..." in value)
        kept = _UP_TO_PUNCTUATION.match(value)
        fields.setdefault(name, kept[0] if kept else "")
    address = _ADDRESS.search(before)
    return Link(address[0] if address else "", fields, is_cut)
