"""The rows of a replay file must follow the same rules as any other transfer."""

from pathlib import Path

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.trace import open_transfers
from consensus.protocol.types import AMOUNT_MAX


@pytest.mark.parametrize(
    ("row", "error_pattern"),
    [
        ("0,1,2,0", "needs a transfer: amount: must be"),
        ("0,1,2,-1", "needs a transfer: amount: must be"),
        (f"0,1,2,{AMOUNT_MAX + 1}", "needs a transfer: amount: must be"),
        ("0,1,1,5", "needs a transfer: receiver: must be another account"),
        ("-1,1,2,5", "needs a time of 0 or more"),
    ],
)
def test_invalid_row_is_reported_with_its_line_number(tmp_path: Path, row: str, error_pattern: str) -> None:
    path = tmp_path / "a.csv"
    path.write_text(f"time,from,to,amount\n0,1,2,3\n{row}\n")
    with pytest.raises(LoadError, match=f"line 3: {error_pattern}"):
        list(open_transfers(str(path)).dues())
