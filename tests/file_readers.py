"""What each reader of payments makes of a file. As a script, it reads files with the code of a release."""

import json
import re
import sys
import tempfile
from pathlib import Path

from consensus.cli.shell import payments
from consensus.course.testset.parser import parse
from consensus.course.testset.plain_list import transfer_table  # older releases have it in another package


def by_rest(path):
    table = transfer_table.read(path.read_bytes(), 100)
    return zip(table.senders, table.receivers, table.amounts, strict=True)


def by_load(path):
    try:
        listed = payments.read(path)
    except getattr(payments, "DoubtError", ()):  # about times or notes; earlier releases paid those unasked
        listed = payments.read(path, payments.Choice(all_rows=True))
    return zip(listed.senders, listed.receivers, listed.amounts, strict=True)


def by_testset(path):
    [test_set] = parse(path.read_bytes())
    return [(*command.accounts, command.amount) for command in test_set.commands]


def outcome(reader, path):
    """The transfers, or the line that the refusal names, or 0 if it names none."""
    try:
        return [list(transfer) for transfer in reader(path)]
    except ValueError as refusal:
        line = re.match(r"line (\d+)", str(refusal))
        return int(line[1]) if line else 0


def outcomes(texts):
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "pay.csv"
        for text in texts:
            path.write_bytes(text.encode())
            yield {reader.__name__: outcome(reader, path) for reader in (by_rest, by_load, by_testset)}


if __name__ == "__main__":
    json.dump(list(outcomes(json.load(sys.stdin))), sys.stdout)
