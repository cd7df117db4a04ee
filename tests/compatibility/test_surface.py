"""What the last release documents still works, and so do users' files of every release."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from consensus.protocol import topology_file
from consensus.sandbox.exercises.files import exercises_in
from playground.shelf import own_stories
from tests.compatibility import surface
from tests.programs import require_nodejs

RELEASED = Path(__file__).with_name("released")
ROOT = Path(__file__).parents[2]


def lines_of(part: str, folder: Path = surface.SNAPSHOT) -> list[str]:
    lines = (folder / f"{part}.txt").read_text(encoding="utf-8").splitlines()
    assert any(lines), part
    return lines


@pytest.mark.long
def test_documented_commands_events_and_routes_still_exist(tmp_path):
    """``surface.py`` runs in a subprocess, because it loads every command."""
    subprocess.run([sys.executable, "-m", surface.__name__, tmp_path], cwd=ROOT, check=True)
    for part in ("commands", "programs", "make", "environment", "events"):
        assert set(lines_of(part)) - set(lines_of(part, tmp_path)) == set(), part
    assert sorted(set(surface.rest_breaks(lines_of("rest"), lines_of("rest", tmp_path)))) == []


def test_documented_python_calls_still_work():
    assert list(surface.python_breaks(lines_of("python"))) == []


def test_every_released_topology_key_keeps_its_meaning():
    topology = topology_file.load(RELEASED / "0.1" / "nodes.yaml")
    assert topology.accounts == 70
    assert topology.initial_balance == 11
    assert [node.port for cluster in topology.clusters for node in cluster.nodes] == [9001, 9002, 9003, 9004]
    assert topology.lease is True
    raw_yaml = yaml.safe_load((RELEASED / "0.1" / "nodes.yaml").read_text(encoding="utf-8"))
    for section in ("timings", "limits"):
        for name, value in raw_yaml[section].items():
            assert getattr(getattr(topology, section), name) == value, name


def test_topology_keys_of_the_second_release_keep_their_meaning():
    topology = topology_file.load(RELEASED / "0.2" / "nodes.yaml")
    assert topology.init and topology.tls and topology.sites
    assert (topology.nodes[3].host, topology.nodes[3].life, topology.nodes[3].listen) == (
        "d.test",
        1,
        "0.0.0.0",
    )
    assert [cluster.last_account - cluster.first_account + 1 for cluster in topology.clusters] == [70, 0]


@pytest.mark.long
@pytest.mark.parametrize("name", ["stories.yaml", "stories.txt"])
def test_released_story_files_are_still_read(name):
    require_nodejs()
    (story,) = own_stories(RELEASED / "0.4" / name)
    assert (story["title"], story["bank"], story["card"]) == ("Week three", "1x3", 2)
    assert (list(story["moves"]), story["captions"]) == (["kill 3", "pay 1 1-2 5"], {"1": "n3 is down."})
    question = story["questions"]["1"]
    assert (question["ask"], question["choices"][question["answer"]]) == ("Can a transfer commit?", "Yes")


@pytest.mark.long
def test_released_exercise_files_are_still_read_and_solved():
    exercises = exercises_in(RELEASED / "0.5" / "exercises.yaml")
    assert [(each.name, each.homework) for each in exercises] == [("unfinished", True), ("in-doubt", False)]


@pytest.mark.long
def test_released_exercise_files_with_events_and_points_are_still_read_and_solved():
    (exercise,) = exercises_in(RELEASED / "0.6" / "exercises.yaml")
    assert (exercise.one, exercise.points) == ("3p2", 2.5)


@pytest.mark.long
def test_released_exercise_files_with_graphs_and_variants_are_still_read_and_solved():
    graph, bank = exercises_in(RELEASED / "0.7" / "exercises.yaml")
    assert (graph.nets, bank.variant) == ("A-Cx3,B-D,A-B", "cooperative")


# The remaining tests use made-up lines to check that the comparisons detect breaking changes.


def test_python_breaks_detects_removals_and_new_required_arguments():
    """Each line has a function's name and its released parameters. ``=`` marks a parameter with a default."""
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


def test_rest_breaks_detects_removals_type_changes_and_new_required_members():
    """In these lines, ``>`` introduces an input, ``<`` a response, and ``!`` marks a required member."""
    old_lines = [
        "GET /a/",
        "GET /a/ < 200.id! integer",
        "POST /a/ > body object",
        "POST /a/ > body.n integer",
    ]
    assert list(surface.rest_breaks(old_lines, old_lines)) == []
    assert list(surface.rest_breaks(old_lines, [*old_lines[:3], "POST /a/ > body.n number"])) == []
    assert list(surface.rest_breaks(old_lines, old_lines[1:])) == ["GET /a/: gone"]
    with_string_id = [old_lines[0], "GET /a/ < 200.id! string", *old_lines[2:]]
    assert list(surface.rest_breaks(old_lines, with_string_id)) == ["GET /a/ < 200.id! integer: gone"]
    assert list(surface.rest_breaks(old_lines, [*old_lines, "POST /a/ > body.m! string"])) == [
        "POST /a/ > body.m: newly required"
    ]
