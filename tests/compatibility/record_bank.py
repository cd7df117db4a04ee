"""Record a bank's data folder, so that tests can check that later releases still read it.

``python tests/compatibility/record_bank.py ARCHIVE`` runs a bank with the code in the current directory, and
makes it store every kind of data. It then stops the bank and packs the data folder into ARCHIVE. The archive
also contains ``answers.json``, the responses of the REST API about that data, and ``backup.zip``.

Each ``tests/data/release-*.tar.xz`` was recorded in this way. Release 0.1 had no backups, lessons or stored
test-set runs, and bulks came with 0.3. Names, clips and the progress of ``transfer_many`` came with 0.4,
and convoys with 0.6. One convoy is in the saved recording. Another is still prepared in the backup, and when
the bank stops. The history came with 0.7. Since 0.8, the bank has an added cluster, a drained one, and the
position of an export. Since 0.9, it has started over before all that, and it has a stored sample of traffic.
Beside the folder lies a ``start-over.json``, with which the bank would start over again. Since 0.10, it
has the keys, references and unfinished payments of ``released_payments.py``. Since 0.11, it has the
loaded files of ``released_files.py``, and a user's session. Since 0.12, it has opened accounts, and its
drained cluster has retired. The backup has the history and the site's keys.
"""

import asyncio
import csv
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import requests

sys.path.insert(0, str(Path.cwd()))

from consensus.benchmark.communities import Traffic
from consensus.client import AbortedError, connect
from consensus.client.admin_client import AdminClient
from consensus.client.rest import NoResponseError
from consensus.client.site_clusters import Clusters
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import start_over
from consensus.supervisor.folder import DataFolder
from tests.compatibility.released_files import load_files
from tests.compatibility.released_payments import leave_unfinished, look_up, pay_under_keys
from tests.process.growing import wait_until_ready
from tests.process.served import ROOT, RunningBank, runbank, until
from tests.process.test_redistribution import send_community_transfers

ACCOUNTS = 240
PASSWORD = "a-password-of-0.1"
ADDING_KEY = "key-fourth"
DISCARDED_KEY = "key-discarded"
LESSON = """\
title: A stored lesson
about: One transfer.
steps:
  - caption: Account 11 pays 1 to account 12.
    transfer: {from: 11, to: 12, amount: 1}
"""
TEST_SET = 'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)","[n1]"\n'
REPLAY = "from,to,amount\n" + "bakery,mill,2\nmill,farm,1\nschool,bakery,3\n" * 4
MANY = ([40, 41, 42], [43, 220, 44], [2, 3, 100_000])
"""The columns of a ``transfer_many``: within a cluster, across clusters and beyond a balance."""
# The REST path and the request body of each experiment to run.
EXPERIMENTS = (
    ("benchmarks", {"name": "kept", "bank": "shown", "duration": 1, "clients": 4}),
    ("benchmarks", {"name": "named", "bank": "shown", "replay": REPLAY, "epochs": 2}),
    ("verdicts", {"kind": "simulation", "scenario": "calm", "last": 2, "steps": 300}),
    ("scenarios", {"name": "first-transfer"}),
)
# The REST collections whose items the site stores.
STORED_COLLECTIONS = ("benchmarks", "scenarios", "verdicts", "redistributions", "recordings", "testsets")


def fetch_all_rows(bank: RunningBank, path: str) -> list[Any]:
    """The rows of all pages of a REST collection."""
    rows: list[Any] = []
    query = "?"
    while query:
        status, page = bank.rest("GET", f"{path}/{query}")
        assert status == 200, page
        if isinstance(page, list):
            return page
        rows += page["results"]
        query = "?" + page["next"].partition("?")[2] if page.get("next") else ""
    return rows


def fetch_rest_answers(bank: RunningBank, tx_ids: list[str], recording_id: str = "") -> dict[str, Any]:
    """The responses of the REST API about all stored data.

    They include the transactions of one recording: ``recording_id``, or by default one of the live bank.
    """
    responses: dict[str, Any] = {
        name: fetch_all_rows(bank, name) for name in ("accounts", *STORED_COLLECTIONS)
    }
    responses["shard-map"] = bank.rest("GET", "shard-map/")[1]
    responses["transactions"] = {tx_id: bank.rest("GET", f"transactions/{tx_id}/")[1] for tx_id in tx_ids}
    # Replace each row with the item's detail view, except for scenarios.
    for name in STORED_COLLECTIONS:
        responses[name] = [
            bank.rest("GET", f"{name}/{row['id']}/")[1] if name != "scenarios" else row
            for row in responses[name]
        ]
    # Leave out unsaved recordings, because they keep growing until the site stops.
    responses["recordings"] = [row for row in responses["recordings"] if row["saved"]]
    recording_id = recording_id or next(
        row["id"] for row in responses["recordings"] if row["id"].startswith("live")
    )
    responses["recording"] = recording_id
    responses["recorded"] = bank.rest("GET", f"recordings/{recording_id}/transactions?limit=100")[1]
    return responses


def identity(bank: RunningBank) -> tuple[str, int] | None:
    """With the incarnation; None while the site restarts, or has not heard of the bank."""
    try:
        first = bank.rest("GET", "clusters/")[1]["results"][0]
    except NoResponseError:
        return None
    return first["bank"] and (first["bank"], max(node["incarnation"] for node in first["nodes"]))


def pay_rent(bank: RunningBank) -> tuple[int, Any]:
    request = {"sender": 1, "receiver": 200, "amount": 3}
    return bank.rest("POST", "transactions/", request, **{"Idempotency-Key": "key-rent"})


def pay_and_start_over(bank: RunningBank) -> str:
    """Returns the id of a transfer in the bank that was discarded."""
    status, paid = pay_rent(bank)
    assert (status, paid["outcome"]) == (200, "committed"), paid
    Clusters(bank.url).add(DISCARDED_KEY)
    wait_until_ready(bank, 4)
    old_bank, _ = until(lambda: identity(bank), "the site knows the bank")
    status, new = bank.rest("POST", "reset/", {"start_over": old_bank})
    assert status == 202, new
    until(lambda: identity(bank) == (new["bank"], new["incarnation"]), "the site has the new bank")
    wait_until_ready(bank, 3)
    return str(paid["id"])


def decide_to_start_over(data_dir: Path, bank: str, first: Topology) -> Path:
    """The record that a supervisor would leave if it were killed. It is moved out of the data folder."""
    folder = DataFolder(data_dir)
    start_over.decide(folder, bank, topology_file.load(folder.topology_path), first)
    return folder.start_over_path.rename(data_dir.with_name(folder.start_over_path.name))


def fetch_last_traffic(bank: RunningBank) -> dict[str, Any]:
    """The stored sample of traffic, in figures and as the map draws it."""
    figures = until(lambda: bank.rest("GET", "map/now/")[1].get("last_traffic"), "the site has a sample")
    picture = bank.rest("GET", "map/?last_traffic=true")[1]
    return {
        "figures": {name: figures[name] for name in ("origin", "ended", "transactions", "cross_shard_pct")},
        "picture": {name: picture[name] for name in ("dots", "owners", "groups", "loads", "transactions")},
    }


def create_data(bank: RunningBank) -> list[str]:
    """Make the bank store every kind of data. Return the ids of the transfers sent through the REST API."""
    tx_ids = []
    for number, (sender, receiver, amount) in enumerate([(1, 2, 5), (3, 200, 7), (4, 5, 100_000)]):
        request = {"sender": sender, "receiver": receiver, "amount": amount}
        status, body = bank.rest("POST", "transactions/", request, **{"Idempotency-Key": f"key-{number}"})
        assert status == 200, body
        tx_ids.append(body["id"])
    transfers = [{"sender": account, "receiver": account + 100, "amount": 1} for account in range(10, 30)]
    status, body = bank.rest("POST", "transactions/batch/", transfers, **{"Idempotency-Key": "key-batch"})
    assert status == 200, body
    tx_ids += [result["id"] for result in body["results"]]

    until(lambda: bank.rest("GET", "access-stats/")[1]["silent"] == [], "every worker answers the site")
    send_community_transfers(bank, Traffic("planted", ACCOUNTS, seed=3), 4_000)
    status, plan = bank.rest("POST", "redistributions/", {"dry_run": True})
    assert (status, plan["status"]) == (200, "planned"), plan
    assert bank.rest("POST", f"redistributions/{plan['id']}/apply/")[0] == 200
    until(
        lambda: bank.rest("GET", f"redistributions/{plan['id']}/")[1]["status"] == "done",
        "accounts are moved",
    )

    for path, request in EXPERIMENTS:
        status, body = bank.rest("POST", f"{path}/", request)
        assert status in (200, 201, 202), (path, status, body)
        until(lambda: _experiments_are_done(bank), f"{path} {request}")
    status, run = bank.rest(
        "POST", "testsets/", {"content": TEST_SET, "clusters": 1, "nodes": 1, "accounts": 9}
    )
    assert status == 200, run
    bank.rest("POST", f"testsets/{run['id']}/next/")
    until(lambda: bank.rest("GET", f"testsets/{run['id']}/")[1]["sets_over"], "the test set has run")
    bank.rest("POST", f"testsets/{run['id']}/release/")
    return tx_ids


def add_and_retire(bank: RunningBank) -> None:
    """Cluster 4 takes the place of cluster 3. A repeat of the adding's key adds no other."""
    clusters = Clusters(bank.url)
    added = clusters.add(ADDING_KEY)
    assert clusters.wait(clusters.fill(added.id)).status == "done"
    assert clusters.wait(clusters.drain(3)).status == "done"
    until(lambda: clusters.states()[2].state == "drained", "cluster 3 is drained")
    clusters.retire(3, into=added.id)
    until(lambda: [each.id for each in clusters.states()] == [1, 2, 4], "cluster 3 has retired")


def open_and_fund(bank: RunningBank) -> dict[str, Any]:
    """Open two accounts, and pay the first. A repeat does neither again."""
    status, opened = bank.rest("POST", "accounts/", {"count": 2}, **{"Idempotency-Key": "key-opening"})
    assert status in (200, 201), opened
    request = {"sender": 60, "receiver": ACCOUNTS + 1, "amount": 6}
    status, funded = bank.rest("POST", "transactions/", request, **{"Idempotency-Key": "key-funding"})
    assert (status, funded["outcome"]) == (200, "committed"), funded
    return {"opening": opened["id"], "funding": funded["id"]}


def fetch_clusters(bank: RunningBank) -> list[list[Any]]:
    return [[each.id, each.accounts, each.state] for each in Clusters(bank.url).states()]


def export_since_position(data_dir: Path, name: str) -> list[dict[str, str]]:
    """The transfers that came after the export before, which has left its position in the data folder."""
    file = data_dir.parent / name
    command = ["manage.py", "history", file, "--position", data_dir / "position", "--bank", data_dir]
    subprocess.run([sys.executable, *command], cwd=ROOT, check=True)
    with file.open(encoding="utf-8") as rows:
        return list(csv.DictReader(rows))


def hub_and_partners(bank: RunningBank) -> tuple[int, list[int]]:
    """An account of cluster 1, and five of cluster 2."""
    accounts = fetch_all_rows(bank, "accounts")[:ACCOUNTS]
    first, second = ([row["id"] for row in accounts if row["cluster"] == cluster] for cluster in (1, 2))
    return first[-1], second[-5:]


async def send_convoy(data_dir: Path, hub: int, partners: list[int]) -> list[str]:
    """Transfers that arrive together, and so form a convoy. Returns their ids."""
    async with connect(os.fspath(data_dir)) as client:
        await client.balances([hub, *partners])  # the client learns where they have moved
        results = await asyncio.gather(*(client.submit([hub, -1, to, 1], keep=True) for to in partners))
    return [str(result.id) for result in results]


async def leave_convoy_prepared(data_dir: Path, hub: int, partners: list[int]) -> list[str]:
    """Hold a convoy's vote back, until a backup and the coordinators' checkpoints have the convoy."""
    topology = topology_file.load(data_dir / "nodes.yaml")
    secret = (data_dir / "secret").read_text(encoding="utf-8").strip()
    async with connect(os.fspath(data_dir)) as client, AdminClient(topology, secret) as admin:
        await client.ready()
        await _cut_votes(admin, topology)
        ids = [client.new_tx_id() for _ in partners]
        paying = asyncio.gather(
            *(client.submit([hub, -2, to, 2], tx_id=id) for id, to in zip(ids, partners, strict=True))
        )
        participant = topology.clusters[1].members[0]
        while not (await admin.call(participant, "locks"))["locks"]:  # noqa: ASYNC110  (another process)
            await asyncio.sleep(0.05)
        first, last = [account for account in range(1, ACCOUNTS) if await admin.owner(account) == 1][:2]
        for _ in range(2 * topology.limits.checkpoint_slots):
            with suppress(AbortedError):  # it fills a slot, and changes no account
                await client.transfer(first, last, 100_000)
        backup = [sys.executable, "manage.py", "backup", data_dir / "backup.zip", "--bank", data_dir]
        await asyncio.to_thread(subprocess.run, backup, cwd=ROOT, check=True)
        assert not paying.done()
        paying.cancel()
        with suppress(asyncio.CancelledError):
            await paying
    return [str(id) for id in ids]


async def _cut_votes(admin: AdminClient, topology: Topology) -> None:
    for coordinator in topology.clusters[0].members:
        await admin.ask(topology.clusters[1].members, "link", to=coordinator, cut=True)


def fetch_convoy(bank: RunningBank, recording_id: str, members: list[str]) -> dict[str, Any]:
    """The members of a convoy, with their steps in a recording."""
    return {tx: bank.rest("GET", f"recordings/{recording_id}/transactions/{tx}")[1] for tx in members}


def fetch_statements(bank: RunningBank, accounts: Iterable[int | str]) -> dict[str, Any]:
    return {str(each): bank.rest("GET", f"accounts/{each}/statement/?limit=500")[1] for each in accounts}


def send_bulk(bank: RunningBank) -> dict[str, Any]:
    """Transfers within a cluster, across clusters and beyond a balance. A repeat pays nothing again."""
    columns = {"senders": [6, 7, 8], "receivers": [9, 230, 9], "amounts": [2, 3, 100_000]}
    status, body = bank.rest("POST", "transactions/bulk/", columns, **{"Idempotency-Key": "key-bulk"})
    assert status == 200, body
    return dict(body)


def signed_in(bank: RunningBank) -> requests.Session:
    session = requests.Session()
    session.trust_env = False
    session.get(bank.url).raise_for_status()
    return session


def add_teacher(bank: RunningBank, data_dir: Path) -> str:
    """Add a user with a password, sign in, and return the key of the session."""
    environment = os.environ | {"PAXOS_BANK_DATA": str(data_dir), "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
    command = ["manage.py", "createsuperuser", "--noinput", "--username", "teacher", "--email", ""]
    subprocess.run([sys.executable, *command], cwd=ROOT, env=environment, check=True)
    with requests.Session() as session:
        session.trust_env = False
        session.get(f"{bank.base}/sign-in/").raise_for_status()
        csrf = next(cookie.value for cookie in session.cookies if "csrf" in cookie.name)
        fields = {"username": "teacher", "password": PASSWORD, "csrfmiddlewaretoken": csrf}
        session.post(f"{bank.base}/sign-in/", fields).raise_for_status()
        return next(cookie.value for cookie in session.cookies if "session" in cookie.name)


def send_by_hand(bank: RunningBank, data_dir: Path) -> str:
    """Send a transfer from the form, and return its id once it has a clip."""
    with signed_in(bank) as session:
        csrf = next(cookie.value for cookie in session.cookies if "csrf" in cookie.name)
        fields = {"sender": 50, "receiver": 210, "amount": 4, "key": "by-hand", "csrfmiddlewaretoken": csrf}
        tx_id = session.post(f"{bank.base}/transactions/", fields).url.partition("tx=")[2]
    until((data_dir / "clips" / f"{tx_id}.json.gz").exists, "the transfer has its clip")
    return tx_id


def fetch_names_and_clip(bank: RunningBank, tx_id: str) -> dict[str, Any]:
    with signed_in(bank) as session:
        names = session.get(f"{bank.base}/api/names.csv").text.splitlines()
        clip = session.get(f"{bank.base}/transactions/{tx_id}/?part=clip").json()
    return {"by hand": tx_id, "names": names, "clip": clip}


def transfer_many(data_dir: Path, progress: str | None = None) -> dict[str, Any]:
    """With the ``progress`` of an earlier call, this pays nothing again."""
    with connect(os.fspath(data_dir)) as client:
        result = client.transfer_many(*MANY, resume=progress and bytes.fromhex(progress))
    return {"progress": progress or result.progress.hex(), "statuses": result.statuses}


def _has_recorded_convoy(bank: RunningBank, members: list[str]) -> bool:
    live = next(row["id"] for row in fetch_all_rows(bank, "recordings") if not row["saved"])
    return all(
        len({step["n"] for step in member.get("steps", ()) if step["k"] == "tx.apply"}) == 6
        for member in fetch_convoy(bank, live, members).values()
    )


def _experiments_are_done(bank: RunningBank) -> bool:
    """Whether all benchmarks and verification runs (``verdicts``) have finished."""
    return all(
        row["status"] == "done" for path in ("benchmarks", "verdicts") for row in fetch_all_rows(bank, path)
    )


def lengthen_timeouts(path: Path) -> None:
    """A convoy whose vote is held back must stay prepared."""
    text = path.read_text(encoding="utf-8").replace("twopc_ms: 500", "twopc_ms: 120000")
    path.write_text(re.sub(r"client_deadline_ms: \d+", "client_deadline_ms: 180000", text), encoding="utf-8")


def main(archive: Path) -> None:
    with tempfile.TemporaryDirectory() as temp_dir:
        data_dir = Path(temp_dir) / "bank"
        (data_dir / "lessons").mkdir(parents=True)
        (data_dir / "lessons" / "stored.yaml").write_text(LESSON, encoding="utf-8")
        topology = topology_file.generate(clusters=3, nodes=3, accounts=ACCOUNTS, balance=1_000)
        topology_yaml = topology_file.dump(topology)
        # Keep the journal segments small, and checkpoint often enough that the archive has a checkpoint.
        topology_yaml = topology_yaml.replace("segment_bytes: 8388608", "segment_bytes: 262144")
        topology_yaml = topology_yaml.replace("checkpoint_slots: 10000", "checkpoint_slots: 40")
        config_path = Path(temp_dir) / "nodes.yaml"
        config_path.write_text(topology_yaml, encoding="utf-8")
        with runbank(data_dir, "--config", str(config_path)) as bank:
            until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")
        # While it runs from a file of the user's, a bank takes no further cluster.
        with runbank(data_dir) as bank:
            discarded = pay_and_start_over(bank)
            unfinished = leave_unfinished(bank, data_dir)
        lengthen_timeouts(data_dir / "nodes.yaml")
        with runbank(data_dir) as bank:
            wait_until_ready(bank, 3)
            first = topology_file.load(data_dir / "nodes.yaml")
            tx_ids = [*create_data(bank), discarded]
            add_and_retire(bank)
            hub, partners = hub_and_partners(bank)
            members = asyncio.run(send_convoy(data_dir, hub, partners))
            until(lambda: _has_recorded_convoy(bank, members), "the convoy is recorded")
            status, body = bank.rest("POST", "recordings/", {})
            assert status in (200, 201), body
            responses = {"bulk": send_bulk(bank), "many": transfer_many(data_dir)}
            responses["opened"] = open_and_fund(bank)
            responses |= {"unfinished": unfinished, "keyed": pay_under_keys(bank), "found": look_up(bank)}
            responses |= {"loaded": load_files(bank, data_dir), "session": add_teacher(bank, data_dir)}
            responses |= fetch_names_and_clip(bank, send_by_hand(bank, data_dir))
            responses |= fetch_rest_answers(bank, tx_ids)
            responses["convoy"] = fetch_convoy(bank, responses["recording"], members)
            # They have paid singly, in a batch, in bulks or by hand, and take no part in the prepared convoy.
            payers = {1, 3, 6, 7, 10, 40, 41, 50, 55, ACCOUNTS + 1} - {hub, *partners}
            responses["statements"] = fetch_statements(bank, sorted(payers))
            responses["clusters"] = fetch_clusters(bank)
            until(lambda: bank.rest("GET", "map/now/")[1]["headline"]["of"] == "last_traffic", "a rest")
            responses["last traffic"] = fetch_last_traffic(bank)
            responses["identity"] = until(lambda: identity(bank), "the site knows the bank")
            assert export_since_position(data_dir, "first.csv")
            prepared = asyncio.run(leave_convoy_prepared(data_dir, hub, partners))
            responses["prepared"] = {"hub": hub, "partners": partners, "amount": 2, "ids": prepared}
        (data_dir / "answers.json").write_text(json.dumps(responses), encoding="utf-8")
        with tarfile.open(archive, "w:xz", preset=9) as tar:
            tar.add(decide_to_start_over(data_dir, responses["identity"][0], first), "start-over.json")
            for path in sorted(data_dir.iterdir()):
                if path.name not in ("logs", "url", "open.html", "supervisor.pid"):
                    tar.add(path, f"bank/{path.name}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
