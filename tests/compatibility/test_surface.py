"""Programs written for the first release find what they use: see "Compatibility" in docs/architecture.md."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from consensus import renamed
from consensus.protocol import topology_file
from tests.compatibility import surface

RELEASED = Path(__file__).with_name("released")
ROOT = Path(__file__).parents[2]


def released(part: str) -> list[str]:
    return (RELEASED / f"{part}.txt").read_text(encoding="utf-8").splitlines()


def with_new_name(line: str) -> str:
    """A program's line as the list of today has it, which knows modules by their new names only."""
    name, space, option = line.partition(" ")
    return renamed.new_name(name) + space + option


@pytest.mark.long
def test_names_and_routes_are_still_there(tmp_path):
    """As a process of its own finds them: it imports everything."""
    command = [sys.executable, "tests/compatibility/surface.py", str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr

    def today(part):
        return set((tmp_path / f"{part}.txt").read_text(encoding="utf-8").splitlines())

    for part in ("commands", "programs", "make", "environment", "events"):
        assert {with_new_name(line) for line in released(part)} - today(part) == set(), part
    assert sorted(set(surface.rest_breaks(released("rest"), today("rest")))) == []


def test_library_calls_still_work():
    assert list(surface.python_breaks(released("python"))) == []


def test_a_topology_file_with_every_key_of_the_first_release_means_the_same():
    topology = topology_file.load(RELEASED / "nodes.yaml")
    assert topology.accounts == 70
    assert topology.initial_balance == 11
    assert [node.port for cluster in topology.clusters for node in cluster.nodes] == [9001, 9002, 9003, 9004]
    assert topology.lease is True
    plain = yaml.safe_load((RELEASED / "nodes.yaml").read_text(encoding="utf-8"))
    for part in ("timings", "limits"):
        for name, value in plain[part].items():
            assert getattr(getattr(topology, part), name) == value, name


# What makes these comparisons fail, on lines of their own.


def test_a_lost_argument_a_new_demand_and_a_lost_name_are_found():
    path = "consensus.protocol.types.parse_tx_id"
    assert list(surface.python_breaks([f"{path} text"])) == []
    assert list(surface.python_breaks([f"{path} text base="])) == [f"{path}: argument base is gone"]
    assert list(surface.python_breaks([f"{path} other="])) == [
        f"{path}: argument other is gone",
        f"{path}: argument text is new and has no default",
    ]
    assert list(surface.python_breaks(["consensus.protocol.types.nothing"])) == [
        "consensus.protocol.types.nothing: gone"
    ]


def test_a_lost_route_member_or_kind_and_a_new_demand_are_found():
    old = ["GET /a/", "GET /a/ < 200.id! integer", "POST /a/ > body object", "POST /a/ > body.n integer"]
    assert list(surface.rest_breaks(old, old)) == []
    assert list(surface.rest_breaks(old, [*old[:3], "POST /a/ > body.n number"])) == []
    assert list(surface.rest_breaks(old, old[1:])) == ["GET /a/: gone"]
    assert list(surface.rest_breaks(old, [old[0], "GET /a/ < 200.id! string", *old[2:]])) == [
        "GET /a/ < 200.id! integer: gone"
    ]
    assert list(surface.rest_breaks(old, [*old, "POST /a/ > body.m! string"])) == [
        "POST /a/ > body.m: newly required"
    ]
