"""Tables whose cells are divided by any white space, such as the edge lists of KONECT and SNAP.

They are rewritten line by line, with one space between the cells, and then read like any other table.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from consensus.benchmark.replay.table import find_columns
from consensus.files.rows import DIVIDER
from consensus.files.tables import Rank, find_header

_NUMBER: Final = r"[+-]?\.?\d[\d.]*(?:[eE][+-]?\d+)?"
_NUMBERS: Final = re.compile(rf"{_NUMBER}(?:\s+{_NUMBER})++")
_CELLS_OF_TABS: Final = re.compile(r"(?:(?:\d{1,3}(?:[^\S\t]\d{3})+(?:\.\d+)?|\S*)\t)*+")
"""Matches a row that its tabs alone divide into cells, once a tab has been appended to it.

A cell may contain a space only as a thousands separator, as in ``1 200``.
"""
_OTHER_SYNTAX: Final = re.compile(f'[",;|{DIVIDER}]')
_KONECT: Final = re.compile(r"\s*%\s*(sym|asym|bip)\b")
_COMMENT_LINE: Final = re.compile(r"^[%#].*", re.MULTILINE)
_OTHER_SPACE: Final = re.compile(r"[^\S \n]")
_ASCII_SPACES: Final = str.maketrans("\t\v\f", "   ")
_TWO_NAMES: Final = re.compile(r"^(\S+) (\S+)", re.MULTILINE)


class Spaced(NamedTuple):
    """Describes a file whose cells are separated by white space, and rewrites it with single spaces.

    Attributes:
        is_edge_list: the file has no header, except in a comment, and no account name begins with # or %.
        has_weights: the columns are those of KONECT's files: from, to, and optionally a weight and a time.
        is_bipartite: the two columns of names are numbered separately, so that user 1 is not film 1.
    """

    is_edge_list: bool
    has_weights: bool
    is_bipartite: bool

    def rewritten(self, text: str) -> str:
        """Rewrite ``text``, which is whole lines, with one space between the cells.

        The comments of an edge list become empty lines, so that each line keeps its number.
        """
        text = text.translate(_ASCII_SPACES) if text.isascii() else _OTHER_SPACE.sub(" ", text)
        while "  " in text:
            text = text.replace("  ", " ")
        text = text.replace(" \n", "\n").replace("\n ", "\n").strip(" ")
        if self.is_edge_list and ("%" in text or "#" in text):
            text = _COMMENT_LINE.sub("", text)
        return _TWO_NAMES.sub(r"left-\1 right-\2", text) if self.is_bipartite else text

    def rewritten_sample(self, lines: Sequence[str], user_mapping: Mapping[str, str]) -> list[str]:
        """Rewrite the file's first ``lines``.

        A comment at the top that names the columns becomes the header. The other comments there are emptied.
        """
        first = next(index for index, line in enumerate(lines) if _is_row(line))
        width = len(lines[first].split())
        top = [line.strip().lstrip("%#").split() for line in lines[:first]]
        has_own_names = len(find_columns(lines[first].split(), {})) >= 2  # it is a better one than a remark

        def rank(words: list[str]) -> Rank:
            is_outdone = has_own_names and len(find_columns(words, {})) < 2
            is_header = _is_header(words, width, user_mapping) and not is_outdone
            return (len(find_columns(words, user_mapping)),) if is_header else ()

        best, header = find_header(top, rank, rows_max=first)
        return [
            *(f"{' '.join(words) if best and index == header else ''}\n" for index, words in enumerate(top)),
            *map(self.rewritten, lines[first:]),
        ]


def detect(lines: Sequence[str]) -> Spaced | None:
    """Work out how to rewrite the file that begins with ``lines``.

    Returns None if the file has another separator than white space, or has cells with spaces in them.
    """
    rows = [line.strip() for line in lines if _is_row(line)]
    if not rows or any(map(_OTHER_SYNTAX.search, rows)):
        return None
    are_numbers = all(map(_NUMBERS.fullmatch, rows))
    konect = _KONECT.match(lines[0])
    if konect or (are_numbers and lines[0].lstrip().startswith("%")):
        return Spaced(
            True, has_weights=konect is not None, is_bipartite=konect is not None and konect[1] == "bip"
        )
    if any("\t" in row for row in rows):
        is_spaced = are_numbers and not all(
            "\t" in row and _CELLS_OF_TABS.fullmatch(f"{row}\t") for row in rows
        )
    else:
        is_spaced = len({len(row.split()) for row in rows}) == 1
    return Spaced(are_numbers, has_weights=False, is_bipartite=False) if is_spaced else None


def _is_row(line: str) -> bool:
    return line.lstrip()[:1] not in ("", "%", "#")


def _is_header(words: list[str], width: int, user_mapping: Mapping[str, str]) -> bool:
    if len(words) != width or any(re.fullmatch(_NUMBER, word) for word in words):
        return False
    found = find_columns(words, user_mapping)
    has_only_numbers = all(user_mapping.get(field, "").isdecimal() for field in found)
    # The numbers of columns fit any comment. But the name of a column of times may give their unit.
    if has_only_numbers and "time" not in found and len(find_columns(words, {})) < 2:
        return False
    # A sentence such as "from users to films" has these words, too.
    return {"from", "to"} <= found.keys() and (
        2 * len(found) > width or abs(found["to"] - found["from"]) == 1
    )
