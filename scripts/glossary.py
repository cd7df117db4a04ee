"""Write static/js/glossary.json from docs/glossary.md: definitions that pages show on hover and on focus."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
SOURCE: Final = ROOT / "docs" / "glossary.md"
TARGET: Final = ROOT / "static" / "js" / "glossary.json"
_ROW: Final = re.compile(r"^\| \*\*(?P<words>[^*]+)\*\* \| (?P<means>.*) \|$")

TOOLTIP_WORDS: Final = {
    "ballot": ("ballot", "ballots"),
    "slot": ("slot", "slots"),
    "promise": ("promise", "promises", "promised"),
    "accepted": ("accepted",),
    "chosen": ("chosen",),
    "applied": ("applied",),
    "watermark": ("watermark",),
    "batch": ("batch",),
    "leader": ("leader", "leaders"),
    "follower": ("follower", "followers"),
    "candidate": ("candidate",),
    "learner": ("learner",),
    "NEW-VIEW": ("new-view",),
    "pre-vote": ("pre-vote",),
    "lag": ("lag",),
    "lease": ("lease",),
    "2PC": ("2pc", "two-phase commit"),
    "coordinator": ("coordinator",),
    "participant": ("participant",),
    "decision": ("decision",),
    "undo log": ("undo log",),
    "epoch": ("epoch",),
    "outcome": ("outcome",),
    "unknown": ("unknown",),
    "journal": ("journal",),
    "checkpoint": ("checkpoint",),
    "incarnation": ("incarnation",),
    "state hash": ("state hash",),
    "hypergraph": ("hypergraph",),
    "net": ("net", "nets"),
    "super-vertex": ("super-vertex", "super-vertices"),
    "cut": ("cut",),
    "trial": ("trial",),
    "plan": ("plan",),
    "majority": ("majority", "majorities"),
    "log": ("log",),
    "heartbeat": ("heartbeat", "heartbeats"),
    "shard": ("shard", "shards"),
    "lock": ("lock", "locks", "locked"),
    "replica": ("replica", "replicas"),
    "events not shown": (),
}
"""The glossary terms that get a tooltip on pages, each with the words that trigger it.

Terms that are also everyday words are left out.
"""


def terms(text: str) -> dict[str, str]:
    """Map each term in the glossary's tables to its definition.

    A row may list several terms. If semicolons split the definition into one part per term, each term gets
    its own part.
    """
    definitions: dict[str, str] = {}
    for line in text.splitlines():
        row = _ROW.match(line)
        if row is None:
            continue
        words = [word.strip() for word in row["words"].split(",")]
        definition = row["means"].replace("`", "").replace("*", "")
        parts = [part.strip() for part in definition.rstrip(".").split(";")]
        one_part_per_term = len(words) > 1 and len(parts) == len(words)
        for index, word in enumerate(words):
            definitions[word] = f"{parts[index]}.".capitalize() if one_part_per_term else definition
    return definitions


def document() -> str:
    """The contents of glossary.json.

    Raises:
        KeyError: a marked term is not in the glossary.
    """
    definitions = terms(SOURCE.read_text(encoding="utf-8"))
    tooltips = {term: definitions[term] for term in TOOLTIP_WORDS}
    marked = {word: term for term, words in TOOLTIP_WORDS.items() for word in words}
    return json.dumps({"terms": tooltips, "marked": marked}, ensure_ascii=False, indent=1) + "\n"


def main() -> int:
    TARGET.write_text(document(), encoding="utf-8")
    print(TARGET)
    return 0


if __name__ == "__main__":
    sys.exit(main())
