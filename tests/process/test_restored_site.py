"""After a restore the site answers for the bank as it is, and no command reaches a bank through a copy."""

import contextlib
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.client import connect
from consensus.client.errors import RefusedError, UnreachableError
from consensus.client.site_clusters import Clusters
from consensus.protocol import topology_file
from consensus.supervisor import ports
from consensus.supervisor.launcher import LocalBank
from tests.process.growing import add_cluster, wait_until_ready
from tests.process.served import ROOT, runbank, until
from tests.process.small_bank import small_topology
from tests.process.test_growth import errors_of_site


def manage(*arguments):
    return subprocess.run(
        [sys.executable, "manage.py", *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )


@pytest.mark.timeout(240)
def test_keys_after_a_restore_and_commands_in_a_copy(tmp_path: Path) -> None:
    data, copy, file = tmp_path / "bank", tmp_path / "copy", tmp_path / "b.zip"
    with runbank(data, "--clusters", "2", "--nodes", "1", "--accounts", "60") as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")

        def pay(account):
            """A single and a batch of one, each across clusters, with keys."""
            single, item = (
                {"sender": each, "receiver": each + 30, "amount": 1} for each in (account, account + 1)
            )
            status, answer = bank.rest("POST", "transactions/", single, **{"Idempotency-Key": f"s{account}"})
            assert status == 200, answer
            _, batch = bank.rest("POST", "transactions/batch/", [item], **{"Idempotency-Key": f"b{account}"})
            return [answer, *batch["results"]]

        def undone(answers):
            return [bank.rest("GET", f"transactions/{answer['id']}/")[1]["undone"] for answer in answers]

        def balances():
            return [row["balance"] for row in bank.rest("GET", "audit/")[1]["accounts"][:6]]

        saved = pay(1)
        assert manage("backup", file, "--bank", data).returncode == 0
        lost = pay(3)

        copy.mkdir()
        for path in data.iterdir():  # of a running bank, so that the copy names a live process
            if path.name in ("nodes.yaml", "secret", "supervisor.pid", "created.json", "url"):
                shutil.copy(path, copy)
        for target in (("--bank", copy), ("--topology", copy / "nodes.yaml")):
            refused = manage("restore", file, *target)
            assert refused.returncode and f"no bank runs in {copy}" in refused.stderr
        with pytest.raises(UnreachableError, match="no bank runs"), connect(copy):
            pass
        assert balances() == [9, 9, 9, 9, 10, 10]

        assert manage("restore", file, "--bank", data).returncode == 0
        assert pay(1) == saved
        assert [(each["id"], each["outcome"], each["reason"]) for each in pay(3)] == [
            (each["id"], "aborted", "undone") for each in lost
        ]
        later = pay(5)
        assert pay(5) == later
        assert undone(saved + lost + later) == [False, False, True, True, False, False]
        assert [row["undone"] for row in bank.rest("GET", "transactions/")[1]["results"]] == [
            False,
            True,
            False,
        ]
        assert balances() == [9, 9, 10, 10, 9, 9]

        assert bank.rest("POST", "reset/")[0] == 200
        assert undone(saved + later) == [True] * 4


@pytest.mark.deep
@pytest.mark.timeout(480)
def test_a_backup_of_a_grown_bank_restores_on_a_new_machine_that_has_not_grown(tmp_path: Path) -> None:
    """The cluster that is added afterwards gets the node id of the one that has paid."""
    file, options = tmp_path / "b.zip", ("--clusters", "1", "--nodes", "1", "--accounts", "20")

    def pay(bank):
        payment = {"sender": sender, "receiver": sender % 20 + 1, "amount": 1}
        status, answer = bank.rest("POST", "transactions/", payment, **{"Idempotency-Key": "rent"})
        assert status == 200, answer
        return answer, bank.rest("GET", f"accounts/{sender}/")[1]["balance"]

    with runbank(tmp_path / "old", *options) as bank:
        wait_until_ready(bank, 1)
        assert add_cluster(bank, "one")[0] == 201
        clusters = Clusters(bank.url)
        sender = clusters.wait(clusters.fill(2)).moves[0][0]
        paid = pay(bank)
        assert paid[0]["clusters"][0] == 2
        assert manage("backup", file, "--bank", tmp_path / "old").returncode == 0
    with runbank(tmp_path / "new", *options) as bank:
        wait_until_ready(bank, 1)
        restored = manage("restore", file, "--bank", tmp_path / "new")
        assert restored.returncode == 0 and "cluster 1 takes" in restored.stderr, restored.stderr
        assert pay(bank) == paid
        assert bank.rest("GET", f"transactions/{paid[0]['id']}/steps/")[0] == 200
        for page in ("/", f"/accounts/{sender}/", f"/transactions/{paid[0]['id']}/", "/shards/"):
            bank.page(page)
        assert Clusters(bank.url).add("two").id == 3
    with runbank(tmp_path / "new") as bank:
        wait_until_ready(bank, 2)
        assert pay(bank) == paid
        with connect(tmp_path / "new") as client:
            statement = client.statement(sender)
        assert statement.complete and len(statement.results) == 1
    assert errors_of_site(tmp_path / "new") == []


@pytest.mark.timeout(240)
async def test_a_connected_client_does_not_follow_a_copy_of_its_bank(tmp_path: Path) -> None:
    data, copy, topology = tmp_path / "bank", tmp_path / "copy", small_topology(1, 1, 10, 10)
    async with LocalBank(topology, data):
        client = await connect(data)
        await client.transfer(1, 2, 1, deadline_s=30)
    shutil.copytree(data, copy)
    async with contextlib.AsyncExitStack() as stack, LocalBank(topology, copy), connect(copy) as other:
        stack.push_async_callback(client.close)
        with pytest.raises(RefusedError, match="no bank runs"):
            await client.transfer(1, 2, 1, deadline_s=1)
        # Beside its copy, the bank needs other ports.
        async with LocalBank(topology_file.with_ports(topology, ports.free_ports(1)), data):
            paid = await client.transfer(1, 2, 1, deadline_s=30)
        assert (paid.accounts[1]["balance"], await other.balance(1)) == (8, 9)
