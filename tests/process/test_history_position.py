"""``paxos-bank history --position`` as a process, on real nodes."""

import gzip
import json
import resource
import signal

import pytest

from consensus.client.bank import BankClient
from tests.process.test_history_command import bank, run, start  # noqa: F401
from tests.waiting import until


@pytest.fixture
def export(bank, tmp_path):  # noqa: F811
    def export(name, *arguments, how=run, **options):
        return how(bank, "history", tmp_path / name, "--position", tmp_path / "at", *arguments, **options)

    export.bank = bank
    return export


def names_in(folder):
    return sorted(path.name for path in folder.iterdir() if path.name != ".at.lock")


async def test_exports_follow_each_other_and_never_replace_a_file(export, tmp_path):
    status, out, _ = await export("1.csv", "--json")
    first = json.loads(out)
    assert (status, first["transfers"], first["complete"], first["earlier"]) == (0, 2, True, None)
    async with BankClient(export.bank.topology, export.bank.secret) as client:
        assert (await client.transfer(3, 4, 5)).outcome == "committed"
        assert (first["bank"], first["incarnation"]) == (client.identity.name, client.incarnation)
    for name, reason in (("1.csv", "exists"), ("at", "other than FILE")):
        status, _, err = await export(name)
        assert status == 2 and reason in err
    assert (await export("2.csv.gz"))[0] == 0
    _, row = gzip.decompress((tmp_path / "2.csv.gz").read_bytes()).splitlines()
    assert row.split(b",")[1:4] == [b"3", b"4", b"5"] and names_in(tmp_path) == ["1.csv", "2.csv.gz", "at"]


@pytest.mark.parametrize("name", ["1.csv", "2.csv"])
async def test_the_next_run_completes_a_pending_file_and_says_so(export, tmp_path, name):
    await export("1.csv")
    position, hidden = json.loads((tmp_path / "at").read_bytes()), tmp_path / ".1.csv.00000000.new"
    content = (tmp_path / "1.csv").rename(hidden).read_bytes()
    gap = {"cluster": 1, "cause": "lost", "detail": "it is gone", "after": None, "before": None}
    piece = {"bank": "", "incarnation": 1, "began_anew": False, "transfers": 2, "gaps": [gap]}
    piece["file"] = str(tmp_path / "1.csv")
    pending = {"piece": piece, "hidden": str(hidden), "size": len(content), "reached": position["reached"]}
    (tmp_path / "at").write_text(json.dumps(position | {"reached": {}, "pending": pending}))
    status, out, err = await export(name, "--json")
    document = json.loads(out)
    assert status == 0 and "it is gone" in err and (tmp_path / "1.csv").read_bytes() == content
    assert (document["earlier"] or document)["gaps"] == [gap]
    assert document["transfers"] == (2 if name == "1.csv" else 0)


async def test_a_full_disk_a_second_export_and_a_kill_leave_the_position_where_it_was(export, tmp_path):
    def allow(size):
        return lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (size, size))

    for size, name in ((150, "1.csv"), (400, "at")):
        status, _, err = await export("1.csv", preexec_fn=allow(size))
        assert status == 1 and f"{tmp_path / name} cannot be written" in err and names_in(tmp_path) == []
    export.bank.kill(2)  # so that the export waits
    process = await export("1.csv", how=start)
    await until(lambda: names_in(tmp_path), "the hidden file")
    process.send_signal(signal.SIGSTOP)
    status, _, err = await export("2.csv")
    process.kill()
    await process.communicate()
    export.bank.restart(2)
    assert status == 1 and "another export" in err
    status, out, _ = await export("3.csv")
    assert (status, names_in(tmp_path)) == (0, ["3.csv", "at"]) and "2 transfers, complete" in out
