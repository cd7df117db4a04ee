"""``scripts/glossary.py`` extracts the definitions for the site's tooltips from the glossary."""

import json

from scripts import glossary


def test_generated_json_is_up_to_date() -> None:
    assert glossary.TARGET.read_text(encoding="utf-8") == glossary.build_json(), "run scripts/glossary.py"


def test_row_with_several_terms_gives_each_term_a_definition() -> None:
    rows = (
        "| **leader, follower** | Proposes; accepts. |\n| **fail, recover** | Acts `dead`. |\n| not | a row |"
    )
    assert glossary.parse_definitions(rows) == {
        "leader": "Proposes.",
        "follower": "Accepts.",
        "fail": "Acts dead.",
        "recover": "Acts dead.",
    }


def test_a_card_has_no_markdown() -> None:
    assert glossary.parse_definitions("| **a** | See [*One value*](howto/one.md#b) (or `c`). |") == {
        "a": "See One value (or c)."
    }
    assert not [
        each for each in json.loads(glossary.build_json())["terms"].values() if set(each) & set("[]`*")
    ]


def test_tooltip_words_are_unique_and_lowercase() -> None:
    term_by_word = json.loads(glossary.build_json())["marked"]
    assert sum(len(words) for words in glossary.TOOLTIP_WORDS.values()) == len(term_by_word)
    assert all(word == word.lower() for word in term_by_word)
