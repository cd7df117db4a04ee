"""Turns the reStructuredText in our docstrings into Markdown, for the reference of the client."""

import re
from typing import Any

import griffe


class AsMarkdown(griffe.Extension):
    def on_instance(self, *, obj: griffe.Object, **kwargs: Any) -> None:
        if obj.docstring:
            text = re.sub(r":\w+:`(?:~[\w.]+\.)?([^`]+)`", r"`\1`", obj.docstring.value)
            text = re.sub(r"\bdocs/([\w/-]+)\.md", r"[\1](\1.md)", text)
            obj.docstring.value = text.replace("::\n", ":\n")
