"""Puts the parameters of a benchmark into the words of its form."""

import re
from typing import Final

from consensus.benchmark.parameters import BY_NAME, PARAMETERS

_LABEL_BY_FLAG: Final = {
    "--bank": "Bank",
    **{parameter.flag: parameter.label for parameter in PARAMETERS if parameter.at_site},
}
_OPTION: Final = re.compile(r"(--[a-z-]+)(?: (\d+)\b)?")


def setting(words: str, value: str) -> str:
    """A parameter's label and value as a phrase: "10 % reads", "7 clients", "initial balance 100"."""
    if words == BY_NAME["bulk"].label:
        return f"calls of {value}" if value[0].isdigit() and value != "0" else "single transfers"
    what, _, unit = (words[0].lower() + words[1:]).partition(", ")
    if not value[0].isdigit():
        return f"{what}: {value}"
    is_count = what.endswith("s") and " " not in what
    if is_count and value == "1" and not unit:
        what = what.removesuffix("s")
    return " ".join(filter(None, (value, unit, what) if unit or is_count else (what, value)))


def cause_of_failure(error: str) -> str:
    """The command's own message, without the lines of its log before it."""
    _log, prefix, message = f"\n{error}".rpartition("\nbench: ")
    return with_field_names(message) if prefix else error


def with_field_names(sentence: str) -> str:
    """Replace the command-line options in ``sentence`` by the labels of the form's fields, for a page.

    For example, ``--bulk 1000`` becomes “Transfers in a call” at 1000.
    """

    def field(match: re.Match[str]) -> str:
        flag, value = match.groups()
        if flag not in _LABEL_BY_FLAG:
            return match[0]
        return f"“{_LABEL_BY_FLAG[flag]}”" + (f" at {value}" if value else "")

    return _OPTION.sub(field, sentence)
