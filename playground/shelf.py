"""A teacher's own stories and exercises, and the requests with which the pages open."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec
from django.utils.text import slugify

from consensus.files import read_start
from consensus.sandbox.exercises.exercise import GRAPH, SETUP, warnings_on
from consensus.sandbox.exercises.files import FILE_BYTES_MAX, entries_in, exercises_in, is_exercise
from consensus.sandbox.play import Request, play
from consensus.sandbox.stories import Story
from playground.tools import BuildError, node

EMPTY_BANK: Final = Request().bank
OWN_CHAPTER: Final = "own"
COURSE_CHAPTER: Final = "course"
_YAML_START: Final = re.compile(rb"^(?:\xef\xbb\xbf)?[-\s\[{]{0,20}(?:name|title): ", re.MULTILINE)
_LINKED: Final = (*SETUP, "title", "about", "moves", "captions", "questions")


def own_stories(file: Path) -> list[dict[str, Any]]:
    """The stories of a file like ``stories.yaml``, or of one with a link on each line.

    Each gets a ``link`` that holds all of it, so that it also opens where it is not on the shelf.
    """
    try:
        if _is_yaml(file):
            entries = [entry for entry, _ in entries_in(file)]
        else:
            entries = _of_links(file.read_text(encoding="utf-8-sig"))
        if not entries:
            raise ValueError("it has no story and no exercise")
        stories = msgspec.convert([entry for entry in entries if not is_exercise(entry)], list[Story])
        listed = msgspec.to_builtins(stories, str_keys=True)
        fields = [{name: story[name] for name in _LINKED} for story in listed]
        links = node("links", fields)
        for story, written, read in zip(stories, fields, node("links", links), strict=True):
            _check(story)
            if lost := [name for name in _LINKED if written[name] and written[name] != read.get(name)]:
                raise ValueError(f"“{story.title}”: a link cannot hold its {lost[0]} unchanged")
    except OSError as error:
        raise BuildError(f"{file}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise BuildError(f"{file}: is not text in UTF-8") from None
    except ValueError as error:
        raise BuildError(f"{file}: {error}") from None
    return [
        entry
        | {"link": link, "query": story.query, "asks": story.asks, "scenario": "", "chapter": OWN_CHAPTER}
        for story, entry, link in zip(stories, listed, links, strict=True)
    ]


def own_exercises(file: Path) -> list[dict[str, Any]]:
    """The exercises among the file's stories, as students may see them."""
    try:
        exercises = exercises_in(file) if _is_yaml(file) else []
    except OSError as error:
        raise BuildError(f"{file}: {error.strerror}") from None
    except ValueError as error:
        raise BuildError(f"{file}: {error}") from None
    sys.stderr.writelines(f"Warning: {warning}\n" for each in exercises for warning in warnings_on(each))
    return [msgspec.to_builtins(each.published()) | {"chapter": COURSE_CHAPTER} for each in exercises]


def _is_yaml(file: Path) -> bool:
    """Where the name does not say so, the keys of an entry do. No link begins like them."""
    start = read_start(file, FILE_BYTES_MAX)
    return file.suffix.lower() in (".yaml", ".yml") or _YAML_START.search(start) is not None


def _of_links(text: str) -> list[dict[str, Any]]:
    """The beat at which a link was copied becomes its card."""
    lines = {number: line.strip() for number, line in enumerate(text.splitlines(), 1) if line.strip()}
    stories = []
    links = node("links", [line.partition("#")[2] for line in lines.values()])
    for number, link in zip(lines, links, strict=True):
        if "damage" in link:
            raise ValueError(f"line {number}: {link['damage']}")
        if not link.get("title") or ("rule" in link and "one" not in link) or "story" in link:
            raise ValueError(f"line {number} is no link to a story of your own with a title")
        stories.append(
            {
                "name": f"own-{slugify(link['title'], allow_unicode=True)}",
                "title": link["title"],
                "about": link.get("about", ""),
                "bank": "" if link.keys() & {"one", "map"} else link.get("bank", EMPTY_BANK),
                "map": link.get("map", ""),
                "one": link.get("one", ""),
                "rule": link.get("rule", ""),
                "variant": link.get("variant", ""),
                "moves": link.get("told", link.get("moves", [])),
                "card": 0 if "told" in link else link.get("at", 0),
                "captions": {int(beat): words for beat, words in link["captions"].items()},
                "questions": {int(beat): question for beat, question in link["questions"].items()},
            }
        )
    return stories


def _check(story: Story) -> None:
    answer = play(Request(moves=tuple(story.moves), **{name: getattr(story, name) for name in SETUP}))
    beyond = [
        beat for beat in (story.card, *story.captions, *story.questions) if not 0 <= beat < len(answer.beats)
    ]
    if not story.title.strip() or story.name != slugify(story.name, allow_unicode=True) or not story.name:
        raise ValueError(f"“{story.name}”: a story needs a title, and a name such as my-story")
    if answer.refused:
        raise ValueError(f"“{story.title}”: {answer.refused}")
    if beyond:
        raise ValueError(
            f"“{story.title}” has the beats 0 to {len(answer.beats) - 1}, but no beat {beyond[0]}"
        )


def _request_of(story: dict[str, Any]) -> dict[str, Any]:
    return {name: story[name] for name in SETUP if story[name]} | {"moves": story["moves"]}


def _of_the_sandbox(entries: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [each for each in entries if not each.get("graph") and not each.get("nets")]


def card_request(story: dict[str, Any]) -> dict[str, Any]:
    return _request_of(story) | {"first": story["card"], "last": story["card"]}


def story_requests(story: dict[str, Any]) -> Iterator[dict[str, Any]]:
    return map(_request_of, _of_the_sandbox([story]))


def opening_requests() -> Iterator[dict[str, Any]]:
    yield {"bank": EMPTY_BANK, "moves": []}
    yield {"one": "3", "moves": []}


def exercise_requests(shelf: dict[str, Any]) -> Iterator[dict[str, Any]]:
    for exercise in _of_the_sandbox(shelf["exercises"] + shelf["puzzles"]):
        setup = {name: exercise[name] for name in (*SETUP, "start", "allowed", "goal")}
        moves = exercise.get("opening", exercise["start"])
        yield {name: value for name, value in setup.items() if value != ""} | {"moves": moves}


def planner_requests(by_hand: dict[str, Any]) -> list[dict[str, Any]]:
    graphs = [
        *by_hand["examples"].values(),
        *(graph for story in by_hand["stories"] for graph in story["graphs"]),
    ]
    return [graph | {"steps": True} for graph in graphs]


def practice_requests(by_hand: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield from (graph | {"moves": []} for graph in by_hand["examples"].values())
    for exercise in by_hand["exercises"]:
        task = {"blind": True} if exercise["homework"] else {key: exercise[key] for key in ("start", "goal")}
        yield {key: exercise[key] for key in GRAPH} | task | {"moves": exercise["start"]}
