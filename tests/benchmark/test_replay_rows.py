"""What a file to replay may hold is what a transfer is everywhere."""

from __future__ import annotations

from pathlib import Path

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.pace import read_replay
from consensus.protocol.types import AMOUNT_MAX


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ("0,1,2,0", "needs a transfer: amount: must be"),
        ("0,1,2,-1", "needs a transfer: amount: must be"),
        (f"0,1,2,{AMOUNT_MAX + 1}", "needs a transfer: amount: must be"),
        ("0,1,1,5", "needs a transfer: receiver: must be another account"),
        ("-1,1,2,5", "needs a time of 0 or more"),
    ],
)
def test_a_row_that_is_no_transfer_is_named(tmp_path: Path, row: str, words: str) -> None:
    path = tmp_path / "a.csv"
    path.write_text(f"time,from,to,amount\n0,1,2,3\n{row}\n")
    with pytest.raises(LoadError, match=f"line 3: {words}"):
        read_replay(str(path))
