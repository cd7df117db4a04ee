"""Write the playground: Learn, the sandbox, the map, the partitioner by hand and marking, as static files."""

import argparse
import gzip
import json
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec

from bankweb.cli.light_command import load_site_without_data
from consensus.course.mark.table import BYTES_MAX
from consensus.files.small_graph import graph_of
from consensus.project import shell_path
from consensus.redistribution.partitioner.small import step
from consensus.sandbox.exercises.exercise import Exercise
from consensus.sandbox.play import play_json
from playground import pages, runtime
from playground.record import RECORDING
from playground.shelf import (
    COURSE_CHAPTER,
    OWN_CHAPTER,
    card_request,
    exercise_requests,
    opening_requests,
    own_exercises,
    own_stories,
    planner_requests,
    practice_requests,
    story_requests,
)
from playground.tools import ROOT, BuildError, node

STAMP: Final = "playground.txt"
"""A folder that has this file may be replaced."""
UNUSED: Final = ("plotly", "uplot", "vendor.json")


def build(out: Path, stories: Iterable[Path] = (), source: str = "") -> list[dict[str, Any]]:
    """``out`` is replaced only once the new folder is whole. Returns the teacher's exercises."""
    if out.exists() and any(out.iterdir()) and not (out / STAMP).exists():
        raise BuildError(f"{out} holds other files than a playground. Choose an empty folder.")
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    load_site_without_data()
    shelf = _shelf(list(stories))
    out.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=out.parent, prefix=".playground-") as scratch:
        folder = Path(scratch, "new")
        _write(folder, shelf, source)
        if out.exists():
            out.rename(Path(scratch, "old"))
        folder.rename(out)
    return [each for each in shelf["exercises"] if each["chapter"] == COURSE_CHAPTER]


def _shelf(files: list[Path]) -> dict[str, Any]:
    from bankweb.lab.shelf import shelf, with_leads  # needs Django's apps

    listed = shelf()
    built_in = [story | {"scenario": ""} for story in listed["stories"]]
    stories = built_in + [story for file in files for story in own_stories(file)]
    own = [exercise for file in files for exercise in own_exercises(file)]
    exercises = listed["exercises"] + own
    tasks = exercises + listed["puzzles"]
    for what, entries, field in (
        ("stories", stories, "title"),
        ("stories", stories, "name"),
        ("exercises", tasks, "title"),
        ("exercises", tasks, "name"),
    ):
        ((value, count),) = Counter(entry[field] for entry in entries).most_common(1)
        if count > 1:
            raise BuildError(f"Two {what} have the {field} “{value}”. One of them may be part of Learn.")
    chapters = listed["chapters"]
    if own:  # students come for these
        chapters = {COURSE_CHAPTER: {"title": "Your course", "about": ""}} | chapters
        listed |= {"first_path": ()}
    if len(stories) > len(built_in):
        chapters = chapters | {OWN_CHAPTER: {"title": "More stories", "about": ""}}
    return with_leads(listed | {"stories": stories, "exercises": exercises, "chapters": chapters})


def _to_mark(shelf: dict[str, Any]) -> list[dict[str, Any]]:
    """The teacher's exercises come first."""
    exercises = (
        sorted(shelf["exercises"], key=lambda each: each["chapter"] != COURSE_CHAPTER) + shelf["puzzles"]
    )
    return [{key: each[key] for key in Exercise.__struct_fields__} for each in exercises]


def _write(folder: Path, shelf: dict[str, Any], source: str) -> None:
    from bankweb.redistribution.partitioning import by_hand  # needs Django's apps

    engine = folder / "engine"
    engine.mkdir(parents=True)
    with ThreadPoolExecutor() as pool:
        packing = pool.submit(runtime.write_engine, engine)
        manual = pool.submit(_write_manual, folder)
        shutil.copytree(ROOT / "static", folder / "static", ignore=shutil.ignore_patterns(*UNUSED))
        shutil.copy(ROOT / "playground" / "playground.css", folder / "static" / "css")
        shutil.copy(ROOT / "LICENSE", folder)
        (folder / STAMP).write_text(
            "Written by make playground, which replaces this folder.\n", encoding="utf-8"
        )
        graphs = by_hand.shelf() | {"exercises": [each for each in shelf["exercises"] if each["nets"]]}
        contexts: dict[str, dict[str, Any]] = {
            "lab": {"shelf": shelf | {"stories": [_with_card(folder, story) for story in shelf["stories"]]}},
            "step": {"shelf": _set_apart(folder, shelf), "mode": "sandbox"},
            "shards": {"content": json.loads(gzip.decompress(RECORDING.read_bytes()))},
            "by-hand": {"shelf": graphs},
            "mark": {"exercises": _to_mark(shelf), "bytes_max": BYTES_MAX},
        }
        prepared = {
            "lab": [],
            "step": _prepare(folder, opening_requests()),
            "by-hand": _prepare(folder, practice_requests(graphs)) + _prepare_steps(folder, graphs),
        }
        packing.result()
        manual.result()
    # Named by their content, because a cache must not mix the files of two builds.
    files = [*sorted(engine.iterdir()), ROOT / "playground" / "js" / "worker.js"]
    engine = engine.rename(folder / f"engine-{_digest(b''.join(file.read_bytes() for file in files))}")
    sizes = {file.stem: file.stat().st_size for file in engine.glob("*.packed")}
    size = {"numpy": sizes.pop(runtime.ON_DEMAND), "engine": sum(sizes.values())}
    rendered = {}
    for page in pages.PAGES:
        loading = {"root": pages.root_from(page), "worker": f"{engine.name}/worker.js", "bytes": size}
        context = {"source": source, "loading": loading | {"prepared": prepared.get(page.name)}}
        rendered[page] = pages.render(page, contexts[page.name] | context)
    entries = sorted({module for html in rendered.values() for module in pages.modules_in(html)})
    bundles = node("bundle", {"folder": str(folder), "entries": entries, "engine": str(engine)})
    for page, html in rendered.items():
        (folder / page.path).mkdir(parents=True, exist_ok=True)
        html = pages.relocated(page, pages.with_bundles(html, bundles), folder)
        (folder / page.path / "index.html").write_text(html, encoding="utf-8")


def _write_manual(folder: Path) -> None:
    command = [sys.executable, "-m", "bankweb.manual.build", str(folder)]
    if subprocess.run(command, cwd=ROOT, check=False).returncode:
        raise BuildError("The manual could not be built (see above).")


def _prepare(folder: Path, requests: Iterable[dict[str, Any]]) -> list[tuple[dict[str, Any], str]]:
    """Write the engine's answers. Returns each request with the file of its answer."""
    return [(request, _store(folder, play_json(json.dumps(request)))) for request in requests]


def _with_card(folder: Path, story: dict[str, Any]) -> dict[str, Any]:
    """``prepared`` is the file with the beat that its card shows. A hypergraph is drawn without one."""
    if story.get("graph"):
        return story
    return story | {"prepared": _store(folder, play_json(json.dumps(card_request(story))))}


def _prepare_steps(folder: Path, by_hand: dict[str, Any]) -> list[tuple[dict[str, Any], str]]:
    """Likewise the planner's steps, so that the example and the stories need no NumPy."""
    requests = planner_requests(by_hand)
    answers = step([graph_of(each["nets"], each["sides"], each.get("limit", "")) for each in requests])
    return [
        (request, _store(folder, msgspec.json.encode(answer)))
        for request, answer in zip(requests, answers, strict=True)
    ]


def _set_apart(folder: Path, shelf: dict[str, Any]) -> dict[str, Any]:
    """The sandbox's shelf, so that a story loads neither the others nor the exercises.

    ``apart`` names the file with the rest of a story, or of the shelf.
    """
    stories = [
        {key: story[key] for key in ("name", "title", "link", "query") if story.get(key)}
        | {"apart": _store(folder, json.dumps(story | {"prepared": prepared}).encode())}
        for story in shelf["stories"]
        for prepared in [_prepare(folder, story_requests(story))]
    ]
    rest = {key: shelf[key] for key in ("exercises", "puzzles")}
    rest["prepared"] = _prepare(folder, exercise_requests(shelf))
    apart = _store(folder, json.dumps(rest).encode())
    return shelf | {"stories": stories, "exercises": [], "puzzles": [], "apart": apart}


def _store(folder: Path, answer: bytes) -> str:
    file = f"beats/{_digest(answer)}.json"
    (folder / "beats").mkdir(exist_ok=True)
    (folder / file).write_bytes(answer)
    return file


def _digest(content: bytes) -> str:
    return sha256(content).hexdigest()[:12]


def main() -> int:
    parser = argparse.ArgumentParser(prog="make playground", description=__doc__)
    parser.add_argument(
        "--stories",
        "--exercises",
        type=Path,
        nargs="+",
        action="extend",
        default=[],
        metavar="FILE",
        help="add your own to the shelf: YAML with stories and exercises, or a story's link on each line",
    )
    parser.add_argument("--source", default="", metavar="URL", help="where visitors can get the real bank")
    parser.add_argument("--out", type=Path, default=ROOT / "dist" / "playground", metavar="FOLDER")
    options = parser.parse_args()
    if options.source and not options.source.startswith(("https://", "http://")):
        parser.error("--source must begin with https:// or http://")
    out = options.out.resolve()
    try:
        exercises = build(out, options.stories, options.source)
    except (BuildError, OSError) as error:
        print(f"playground: {error}", file=sys.stderr)
        return 1
    for each in exercises:
        kind = "homework, without hints or solution" if each["homework"] else "practice, with its solution"
        print(f"lab/step/#exercise={each['name']} is {kind}.")
    print(f"The playground is in {out}. To try it: python3 -m http.server --directory {shell_path(out)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
