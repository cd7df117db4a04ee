"""Generate static/js/shell/glossary.json from docs/glossary.md.

The site's pages use the JSON file to show a term's definition in a tooltip, on hover and on focus.
"""

import json
import re
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
SOURCE: Final = ROOT / "docs" / "glossary.md"
TARGET: Final = ROOT / "static" / "js" / "shell" / "glossary.json"
_TABLE_ROW: Final = re.compile(r"^\| \*\*(?P<terms>[^*]+)\*\* \| (?P<definition>.*) \|$")
_LINK: Final = re.compile(r"\[([^]]*)\]\([^)]*\)")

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
    "undo record": ("undo record", "undo records", "undo log"),
    "epoch": ("epoch",),
    "outcome": ("outcome",),
    "unknown": ("unknown",),
    "write-ahead log": ("write-ahead log",),
    "redo": ("redo",),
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
    "two-phase locking": ("two-phase locking", "2pl"),
    "deadlock": ("deadlock", "deadlocks"),
    "wait-die": ("wait-die",),
    "replica": ("replica", "replicas"),
}
"""The glossary terms that get a tooltip on pages, each with the words that trigger it.

Some glossary terms are left out, because the pages also use them as everyday words.
"""


def parse_definitions(text: str) -> dict[str, str]:
    """Map each term in the glossary's tables to its definition.

    A row may list several terms. If semicolons split the definition into one part per term, each term gets
    its own part.
    """
    definitions: dict[str, str] = {}
    for line in text.splitlines():
        row = _TABLE_ROW.match(line)
        if row is None:
            continue
        row_terms = [term.strip() for term in row["terms"].split(",")]
        definition = _LINK.sub(r"\1", row["definition"]).replace("`", "").replace("*", "")
        parts = [part.strip() for part in definition.rstrip(".").split(";")]
        has_one_part_per_term = len(row_terms) > 1 and len(parts) == len(row_terms)
        for index, term in enumerate(row_terms):
            definitions[term] = f"{parts[index]}.".capitalize() if has_one_part_per_term else definition
    return definitions


def build_json() -> str:
    """The contents of glossary.json.

    Its key ``terms`` maps each term to its definition. Its key ``marked`` maps each word that triggers a
    tooltip to the word's term.
    """
    definitions = parse_definitions(SOURCE.read_text(encoding="utf-8"))
    definition_by_term = {term: definitions[term] for term in TOOLTIP_WORDS}
    term_by_word = {word: term for term, words in TOOLTIP_WORDS.items() for word in words}
    contents = {"terms": definition_by_term, "marked": term_by_word}
    return json.dumps(contents, ensure_ascii=False, indent=1) + "\n"


def main() -> int:
    TARGET.write_text(build_json(), encoding="utf-8")
    print(TARGET)
    return 0


if __name__ == "__main__":
    sys.exit(main())
