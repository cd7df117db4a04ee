"""Reads files of test sets, and describes the sizes of the banks that they run on.

A file is either uploaded or built in. The built-in ("shipped") files are in ``testcases/``.
"""

import asyncio
from functools import cache
from pathlib import Path
from typing import Final

import msgspec
from django.conf import settings

from bankweb.rest.problems import Extra, invalid
from consensus import child
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.errors import FaultError
from consensus.course.testset.frames import append_frame, decode
from consensus.course.testset.parser import TestSet, parse
from consensus.files.kinds import PACKED, from_base64
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_keys import TopologyError

NODES_MAX: Final = 25
"""Maximum number of node processes in one private bank."""
CLUSTERS_MAX: Final = 25
ACCOUNTS_MAX: Final = 90_000
BALANCE_MAX: Final = 1_000_000
COURSE_FILE: Final = "course-testcases.csv"
"""The test sets of the university course for which the bank was written."""


class Sizes(msgspec.Struct, frozen=True):
    clusters: int = 3
    nodes: int = 3
    accounts: int = 9_000
    balance: int = 10

    @classmethod
    def of(cls, bank: Topology) -> Sizes:
        nodes_per_cluster = max(len(cluster.members) for cluster in bank.clusters)
        return cls(len(bank.clusters), nodes_per_cluster, bank.accounts, bank.initial_balance)

    @classmethod
    def at_first(cls, bank: Topology) -> Sizes:
        """The sizes of ``bank``, counting only the clusters that it began with.

        A test set starts with a reset, after which clusters that were added later own no accounts.
        """
        return cls.of(msgspec.structs.replace(bank, clusters=bank.first_clusters))

    def topology(self) -> Topology:
        if self.clusters * self.nodes > NODES_MAX:
            raise invalid(
                "nodes", f"{self.clusters} × {self.nodes} nodes; a private bank has {NODES_MAX} at most"
            )
        try:
            return topology_file.generate(**msgspec.structs.asdict(self))
        except TopologyError as error:
            raise invalid("accounts", str(error)) from error

    def topology_for(self, test_set: TestSet) -> tuple[Topology, str]:
        """The topology on which to run a set, and a note for the set's report.

        If the set does not fit these sizes, the topology has different ones and the note says so.
        Otherwise the note is empty.
        """
        needed_size, note = bank_for(test_set, BankSize(self.clusters, self.nodes))
        adjusted_sizes = msgspec.structs.replace(self, clusters=needed_size.clusters, nodes=needed_size.nodes)
        return adjusted_sizes.topology(), note


class ShippedFile(msgspec.Struct, frozen=True):
    name: str
    sets: int
    commands: int
    sizes: Sizes
    title: str = ""
    about: str = ""
    down: frozenset[int] = frozenset()


# The built-in files that do not use the default sizes.
_SIZES_BY_FILE: Final = {
    "four-clusters-120-accounts.csv": Sizes(clusters=4, nodes=3, accounts=120),
    "five-clusters-of-five.csv": Sizes(clusters=5, nodes=5),
    "one-node.csv": Sizes(clusters=1, nodes=1),
}
_WORDS_BY_FILE: Final = {
    COURSE_FILE: ("The course's sets", "From a university's assignment to build such a bank."),
    "four-clusters-120-accounts.csv": ("Four small clusters", "A majority is lost, and a leader fails."),
    "five-clusters-of-five.csv": (
        "Five clusters of five",
        "With two nodes down a cluster works; with three it waits.",
    ),
    "one-node.csv": ("A single node", "Without replicas, its failure stops the bank."),
}


def _folder() -> Path:
    return Path(settings.BASE_DIR) / "testcases"


@cache
def shipped() -> list[ShippedFile]:
    files = []
    for path in sorted(_folder().glob("*.csv"), key=lambda path: (path.name != COURSE_FILE, path.name)):
        sets = parse(path.read_bytes())
        command_count = sum(len(test_set.commands) for test_set in sets)
        sizes = _SIZES_BY_FILE.get(path.name, Sizes())
        title, about = _WORDS_BY_FILE.get(path.name, (path.name, ""))
        down = _first_failure(sets, sizes)
        files.append(ShippedFile(path.name, len(sets), command_count, sizes, title, about, down))
    return files


def _first_failure(sets: list[TestSet], sizes: Sizes) -> frozenset[int]:
    """The nodes that are down just after the file's first command that fails one."""
    for test_set in sets:
        down = frozenset(sizes.topology().nodes) - set(test_set.live)
        for command in test_set.commands:
            if command.kind == "fail":
                return down | {command.node}
            if command.kind == "recover":
                down -= {command.node}
    return frozenset()


def read_shipped(name: str) -> tuple[ShippedFile, bytes]:
    for file in shipped():
        if file.name == name:
            return file, (_folder() / name).read_bytes()
    raise invalid("file", f"must be one of {', '.join(file.name for file in shipped())}")


def bytes_of(content: str) -> bytes:
    """The file in the field ``content`` of a REST request, which is text or a workbook in base64."""
    try:
        return from_base64(content) or content.encode()
    except UnicodeEncodeError:
        raise invalid("content", "cannot be encoded as UTF-8") from None


async def read_sets(data: bytes) -> list[TestSet]:
    try:
        sets = await parse_in_background(data)
    except FaultError as error:
        position: Extra = {"line": error.line, "column": error.column}
        raise invalid("content", str(error), position) from error
    if not sets:
        raise invalid("content", "the file contains no test set")
    return sets


SMALL_BYTES: Final = 32 << 10
"""Files up to this size are parsed in a thread, which takes less time than starting a process."""
TIMEOUT_S: Final = 60.0


async def parse_in_background(data: bytes) -> list[TestSet]:
    """Parse a file as :func:`consensus.course.testset.parser.parse` does.

    Raises:
        FaultError: the file is malformed. The exception has the line and column of the first error.
    """
    if len(data) <= SMALL_BYTES and not data.startswith(PACKED):  # a small file may unpack to a large one
        return await asyncio.to_thread(parse, data)
    sets: list[TestSet] = []
    try:
        await child.run(
            "consensus.course.testset.frames:tell_frames",
            data,
            on_told=lambda frame: append_frame(sets, decode(frame)),
            timeout_s=TIMEOUT_S,
        )
    except TimeoutError:
        cause = f"takes more than {TIMEOUT_S:.0f} s to read; split the file, or remove its empty rows"
        raise FaultError(1, 1, cause) from None  # reported at line 1, column 1
    return sets
