"""The CSV export of a benchmark result is safe to open in a spreadsheet."""

import csv
import io
from typing import Any

import pytest

from consensus.benchmark import csvfile


@pytest.mark.parametrize("text", ["=1+2", "+1", "-1", "@x", "\t=1"])
def test_text_that_looks_like_a_formula_is_escaped(text: str) -> None:
    result: dict[str, Any] = {
        "parameters": {"mix": text, "seed": -1},
        "aborted": {text: 2},
        "latency_ms": {},
        "by_kind": {},
        "timeline": {"bin_ms": 100, "succeeded": []},
    }
    rows = list(csv.reader(io.StringIO(csvfile.text(result))))
    escaped = "'" + text.replace("\t", "\t'")
    assert ["parameter", "mix", escaped] in rows
    assert ["aborted", escaped, "2"] in rows
    assert ["parameter", "seed", "-1"] in rows, "a negative number is not escaped"
