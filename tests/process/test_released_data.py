"""A bank of the first release, started today: everything that it kept is there."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.record_bank import LISTS, PASSWORD, answers
from tests.process.served import ROOT, runbank, until

ARCHIVE = ROOT / "tests" / "data" / "release-0.1.tar.xz"


def lost(old: Any, new: Any, path: str = "") -> list[str]:
    """Where ``new`` lacks or contradicts what ``old`` holds; ``new`` may have further members."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [
            line
            for name, part in old.items()
            for line in (lost(part, new[name], f"{path}.{name}") if name in new else [f"{path}.{name}: gone"])
        ]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [
            line
            for index, pair in enumerate(zip(old, new, strict=True))
            for line in lost(*pair, f"{path}[{index}]")
        ]
    return [] if old == new else [f"{path}: {old!r} is {new!r}"]


@pytest.mark.timeout(240)
def test_a_bank_of_the_first_release_opens_whole(tmp_path: Path) -> None:
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(tmp_path)
    data = tmp_path / "bank"
    before = json.loads((data / "answers.json").read_text(encoding="utf-8"))
    with runbank(data) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")
        wish = {"sender": 1, "receiver": 2, "amount": 5}
        status, repeated = bank.rest("POST", "transactions/", wish, **{"Idempotency-Key": "key-0"})
        assert status == 200 and repeated["id"] in before["transactions"], repeated
        after = answers(bank, list(before["transactions"]), before["recording"])
        status, audit = bank.rest("GET", "audit/?totals=1")
        assert (status, audit["total"]) == (200, audit["expected"])
    for name in ("accounts", *LISTS):
        key = "name" if name == "scenarios" else "id"
        rows = {row[key]: row for row in after[name]}
        # The ring of this start stands beside old recordings, and the first release left out accounts.
        after[name] = [rows.get(row[key]) for row in before[name]]
    # Sentences may change.
    before["scenarios"] = [{name: row[name] for name in ("name", "title")} for row in before["scenarios"]]
    for transaction in before["transactions"].values():
        del transaction["text"]
    assert lost(before, after) == []
    assert _may_sign_in(data, "teacher", [PASSWORD, "another"]) == [True, False]


def _may_sign_in(data: Path, name: str, passwords: list[str]) -> list[bool]:
    code = "from django.contrib.auth import authenticate"
    for password in passwords:
        code += f"; print(authenticate(username={name!r}, password={password!r}))"
    command = [sys.executable, "manage.py", "shell", "--no-imports", "-c", code]
    environment = os.environ | {"PAXOS_BANK_DATA": str(data)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=True)
    return [line == name for line in done.stdout.splitlines()]
