"""Fuzz a real bank's REST API with valid and invalid requests generated from its OpenAPI document.

``fuzz.py [--examples N] [--seed N] [--light]`` starts a bank and its site in a temporary folder. It runs the
API fuzzer schemathesis on three groups of endpoints, in this order:

1. the harmless endpoints, which are in neither of the other groups;
2. the endpoints that start long jobs, such as benchmarks;
3. the endpoints that inject faults.

The script then heals all faults and checks the total of all balances.

The exit status is 0 if every response matched the document, there was no 5xx while the bank was healthy, and
no money was lost.

With ``--light``, the second group gets only invalid requests, so that no long job starts.
"""

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from consensus.client.rest import RestApi  # noqa: E402
from consensus.protocol.faults import NODE_ACTIONS  # noqa: E402
from consensus.redistribution.plans import compile_first  # noqa: E402
from consensus.supervisor.served_bank import runbank  # noqa: E402
from consensus.supervisor.temporary_bank import to_stderr  # noqa: E402

HEAL_TIMEOUT_S: Final = 60.0
POLL_S: Final = 0.1
FAULT_PATHS: Final = rf"/api/nodes/\{{node\}}/({'|'.join(NODE_ACTIONS)})/|/api/(links|reset|faults/heal)/"
LONG_JOB_PATHS: Final = r"/api/(benchmarks|verdicts|testsets|scenarios|redistributions|partitions)/$"


class BankApi:
    def __init__(self, url: str) -> None:
        self.base_url, _, self.token = url.partition("/?token=")

    def request_json(self, method: str, path: str, body: Any = None, accept: str = "application/json") -> Any:
        """Send a request to ``/api/<path>`` and return the JSON response, whatever its status."""
        api = RestApi(self.base_url, self.token)
        return json.loads(api.send(method, path, body, {"Accept": accept}, timeout_s=60).data)


def create_sample_resources(bank: BankApi) -> dict[str, str]:
    """Create a transaction, a redistribution and a recording, so that the fuzzer has ids that exist.

    Returns the ids as the environment variables that ``schemathesis.toml`` refers to.
    """
    transfer = bank.request_json("POST", "transactions/", {"sender": 1, "receiver": 3001, "amount": 1})
    plan = bank.request_json("POST", "redistributions/", {})
    recording = bank.request_json("POST", "recordings/", {})
    return {
        "FUZZ_TRANSACTION": transfer["id"],
        "FUZZ_REDISTRIBUTION": plan["id"],
        "FUZZ_RECORDING": recording["id"],
    }


def fuzz(bank: BankApi, folder: Path, environment: dict[str, str], *options: str) -> bool:
    command = [
        str(Path(sys.executable).with_name("schemathesis")),
        "--config-file",
        str(folder / "schemathesis.toml"),
        "run",
        str(folder / "schema.json"),
        "--url",
        bank.base_url,
        *options,
    ]
    return subprocess.run(command, cwd=folder, env=os.environ | environment, check=False).returncode == 0


def heal(bank: BankApi) -> str:
    """Heal all faults, restart dead nodes and check the total of all balances.

    Returns an error message, or "" if all is well.
    """
    deadline = time.monotonic() + HEAL_TIMEOUT_S
    restarted_nodes: set[int] = set()
    while True:
        bank.request_json("POST", "faults/heal/")
        state_by_node = {row["id"]: row["state"] for row in bank.request_json("GET", "nodes/")["results"]}
        for node, state in state_by_node.items():
            if state in ("down", "killed") and node not in restarted_nodes:
                restarted_nodes.add(node)  # restart only once, because the node needs time to come up
                bank.request_json("POST", f"nodes/{node}/restart/")
        audit = bank.request_json("GET", "audit/?totals=1")
        is_every_node_up = set(state_by_node.values()) == {"up"}
        if is_every_node_up and "total" in audit:  # an audit that failed has no total
            return "" if audit["total"] == audit["expected"] else f"the audit counts {audit}"
        if time.monotonic() > deadline:
            return f"not healed after {HEAL_TIMEOUT_S:g} s: {state_by_node}, {audit}"
        time.sleep(POLL_S)


@contextmanager
def running_bank(folder: Path) -> Iterator[BankApi]:
    """Start a bank and its site in ``folder``, and save the OpenAPI document there as ``schema.json``."""
    # Redistribution plans come from a partitioner that Numba compiles on first use. Compile it now, so that
    # the first request for a plan does not have to wait.
    asyncio.run(compile_first(to_stderr))
    with runbank(folder / "bank") as (url, _):
        bank = BankApi(url)
        document = bank.request_json("GET", "schema/", accept="application/vnd.oai.openapi+json")
        # Pass the token in a file, because other users can read command lines.
        headers = f'headers = {{ Authorization = "Token {bank.token}" }}\n'
        config = headers + (ROOT / "schemathesis.toml").read_text(encoding="utf-8")
        (folder / "schemathesis.toml").write_text(config, encoding="utf-8")
        (folder / "schema.json").write_text(json.dumps(document), encoding="utf-8")
        yield bank


def fuzz_all_endpoints(
    bank: BankApi, folder: Path, examples: int, seed: int, light: bool, phases: str = "coverage,fuzzing"
) -> list[str]:
    """Run schemathesis on all three groups of endpoints, heal the bank, and return a line per problem.

    If ``light`` is true, no long job starts, and schemathesis runs only the given ``phases``. The requests
    are then deterministic, and ``seed`` is not used.
    """
    id_variables = create_sample_resources(bank)
    common_options = ["--max-examples", str(examples)]
    long_job_options: list[str] = []
    if light:
        common_options += ["--no-shrink", "--generation-deterministic", "--phases", phases]
        long_job_options += ["--mode", "negative"]  # only invalid requests
    else:
        common_options += ["--seed", str(seed)]
    options_by_group = {
        "harmless endpoints": ("--exclude-path-regex", f"{FAULT_PATHS}|{LONG_JOB_PATHS}"),
        "endpoints that start long jobs": (*long_job_options, "--include-path-regex", LONG_JOB_PATHS),
        "endpoints that inject faults": ("--include-path-regex", FAULT_PATHS),
    }
    problems = []
    for group, group_options in options_by_group.items():
        has_passed = fuzz(bank, folder, id_variables, *common_options, *group_options)
        if not has_passed:
            problems.append(group)
    heal_error = heal(bank)
    return [*problems, heal_error] if heal_error else problems


def main(arguments: list[str]) -> int:
    assert __doc__
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--examples", type=int, default=100, help="maximum examples per endpoint")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--light", action="store_true", help="start no long jobs")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="paxos-bank-fuzz-") as folder, running_bank(Path(folder)) as bank:
        problems = fuzz_all_endpoints(bank, Path(folder), options.examples, options.seed, options.light)
    for line in problems:
        print(f"fuzz: {line}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
