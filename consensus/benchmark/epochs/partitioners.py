"""Calls other partitioners on the past traffic: METIS, Mt-KaHyPar, and a user's command or function."""

import contextlib
import importlib.util
import runpy
import shlex
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from consensus.benchmark.epochs import call_pymetis
from consensus.benchmark.epochs.options import COMMAND, PYTHON
from consensus.benchmark.generator import LoadError
from consensus.redistribution.next_epoch.search import renumbered
from consensus.redistribution.partitioner.groups import Ties
from consensus.redistribution.partitioner.traffic import Ints
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

TIMEOUT_S: Final = 3_600
STDERR_CHARS_MAX: Final = 500


class Traffic(NamedTuple):
    """The input of a partitioner, which must return a cluster for each account. Both are numbered from 0.

    Attributes:
        nets: the pairs of accounts that have traded with each other.
        weights: how much each pair has traded. A transfer of the newest epoch weighs 10, and older ones less.
        loads: the accesses to each account, weighted in the same way.
        owners: the present cluster of each account.
        slack: the fraction by which a cluster's load may exceed the mean.
    """

    nets: list[tuple[int, int]]
    weights: list[int]
    loads: list[int]
    owners: list[int]
    names: list[str]
    clusters: int
    slack: float
    seed: int


type Partitioner = Callable[[Traffic], Iterable[Any]]


def load(placement: str) -> Partitioner:
    """Return the partitioner that ``placement`` names.

    Raises LoadError if the user's function cannot be loaded, or the command cannot be split.
    """
    if placement.startswith(PYTHON):
        return _function(placement.removeprefix(PYTHON))
    if placement.startswith(COMMAND):
        return _command(placement.removeprefix(COMMAND))
    partition = {"metis": _metis, "mtkahypar": _mtkahypar}[placement]

    def with_fewest_moves(traffic: Traffic) -> Iterable[Any]:
        if not 1 < traffic.clusters <= len(traffic.owners):
            return traffic.owners
        return renumbered(np.array(partition(traffic)), np.eye(traffic.clusters)[traffic.owners])

    return with_fewest_moves


def checked_call(partitioner: Partitioner, traffic: Traffic) -> Ints:
    """Run ``partitioner`` on ``traffic``, and return the cluster that it chooses for each account.

    Raises LoadError unless its answer has exactly one valid cluster for each account.
    """
    accounts, clusters = len(traffic.owners), {str(cluster) for cluster in range(traffic.clusters)}
    answer = [str(cluster) for cluster in partitioner(traffic)]
    if len(answer) != accounts:
        raise LoadError(f"placement: it gave {len(answer):,} clusters for {accounts:,} accounts")
    for wrong in sorted(set(answer) - clusters)[:1]:
        raise LoadError(f"placement: it gave {wrong!r:.40}; the clusters are 0 to {traffic.clusters - 1}")
    return np.array(answer, dtype=np.int64)


def _function(reference: str) -> Partitioner:
    path, _, name = reference.rpartition(":")
    if not Path(path).is_file():
        raise LoadError(f"placement: expected {PYTHON}FILE:FUNCTION, and there is no file {path or name}")

    def guarded(work: Callable[[], Any]) -> Any:
        try:
            with contextlib.redirect_stdout(sys.stderr):  # stdout is for the result
                return work()
        except Exception as error:
            lines = [
                frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == path
            ]
            where = f"{path}, line {lines[-1]}" if lines else path
            raise LoadError(f"placement: {where}: {type(error).__name__}: {error}") from error

    function = guarded(lambda: runpy.run_path(path)).get(name)
    if not callable(function):
        raise LoadError(f"placement: {path} has no function {name}")
    return lambda traffic: guarded(lambda: list(function(traffic)))


def _command(line: str) -> Partitioner:
    try:
        words = shlex.split(line)
    except ValueError as error:
        raise LoadError(f"placement: {line}: {error}") from error
    if not words:
        raise LoadError(f"placement: expected {COMMAND}PROGRAM")

    def call(traffic: Traffic) -> list[str]:
        with tempfile.TemporaryDirectory(prefix="paxos-bank-placement-") as folder:
            graph, owners = Path(folder, "traffic.hgr"), Path(folder, "owners.part")
            nets = (f"{w} {a + 1} {b + 1}" for w, (a, b) in zip(traffic.weights, traffic.nets, strict=True))
            _write_lines(graph, [f"{len(traffic.nets)} {len(traffic.loads)} 11", *nets, *traffic.loads])
            _write_lines(owners, traffic.owners)
            return _output_of([*words, graph, owners, traffic.clusters, traffic.slack, traffic.seed]).split()

    return call


def _metis(traffic: Traffic) -> Sequence[int]:
    size = len(traffic.loads)
    tails, heads = np.array(traffic.nets).T
    graph = Ties(tails, heads, np.array(traffic.weights), np.zeros(size, np.int64)).contracted(
        np.arange(size)
    )
    starts = np.searchsorted(graph.tails, np.arange(size + 1)).tolist()
    weights = graph.weights.astype(np.int64).tolist()  # METIS takes only integers
    slack_thousandths = max(1, round(1_000 * traffic.slack))
    with tempfile.TemporaryDirectory(prefix="paxos-bank-placement-") as folder:
        path, answer = Path(folder, "traffic.graph"), Path(folder, f"traffic.graph.part.{traffic.clusters}")
        if importlib.util.find_spec("pymetis"):
            request = {
                "starts": starts,
                "heads": graph.heads.tolist(),
                "weights": weights,
                "loads": traffic.loads,
                "clusters": traffic.clusters,
                "seed": traffic.seed,
                "ufactor": slack_thousandths,
            }
            path.write_bytes(msgspec.json.encode(request))
            _output_of([sys.executable, "-P", call_pymetis.__file__, path, answer], "pymetis")
        else:
            edges = [f"{head + 1} {weight}" for head, weight in zip(graph.heads, weights, strict=True)]
            lines = (
                f"{load} {' '.join(edges[starts[v] : starts[v + 1]])}" for v, load in enumerate(traffic.loads)
            )
            _write_lines(path, [f"{size} {len(traffic.nets)} 011", *lines])
            _output_of(
                ["gpmetis", f"-seed={traffic.seed}", f"-ufactor={slack_thousandths}", path, traffic.clusters]
            )
        part = answer.read_bytes().split() if answer.exists() else []
    if len(part) != size or not all(word.isdigit() and int(word) < traffic.clusters for word in part):
        raise LoadError(f"placement: METIS did not give one of the clusters to each of {size:,} accounts")
    return list(map(int, part))


def _mtkahypar(traffic: Traffic) -> Sequence[int]:
    # Imported here, because they load Numba.
    from consensus.redistribution.partitioner import hypergraph, mtkahypar_engine

    graph = hypergraph.build(
        2 * np.arange(len(traffic.nets) + 1),
        np.array(traffic.nets, dtype=np.int32).ravel(),
        np.array(traffic.weights),
        np.column_stack((np.ones_like(traffic.loads), traffic.loads)),
    )
    return list(mtkahypar_engine.partition(graph, traffic.clusters, traffic.slack, traffic.seed))


def _write_lines(path: Path, lines: Iterable[object]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines), encoding="ascii")


def _output_of(command: Sequence[object], name: str = "") -> str:
    name = name or str(command[0])
    try:
        done = subprocess.run(
            list(map(str, command)),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TIMEOUT_S,
            preexec_fn=make_die_with_parent_hook(),
            check=False,
        )
    except OSError as error:
        raise LoadError(f"placement: {name} cannot be started: {error.strerror}") from error
    except subprocess.TimeoutExpired as error:
        raise LoadError(f"placement: {name} gave no answer within {TIMEOUT_S:,} s") from error
    if done.returncode:
        reason = (done.stderr or done.stdout).strip()[-STDERR_CHARS_MAX:]
        raise LoadError(f"placement: {name} ended with status {done.returncode}: {reason}")
    return done.stdout
