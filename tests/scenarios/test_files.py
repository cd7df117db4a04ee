"""Scenario files: all of them are read strictly, lead to each other, and what is wrong is named."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from consensus.scenarios.actions import Actions
from consensus.scenarios.parser import parse
from consensus.scenarios.scenario import ACTIONS, FOLDER, LESSON, ScenarioError, read, scenarios

HEAD = "title: T\nabout: A\nnext: first-transfer\nsteps:\n"


def test_one_leads_to_the_next_and_none_is_left_out() -> None:
    assert set(scenarios()) == {path.stem for path in FOLDER.glob("*.yaml")}
    assert len(scenarios()) == 9
    names = list(scenarios())
    assert [scenario.next for scenario in scenarios().values()] == [*names[1:], names[0]]


def test_every_action_is_done_by_the_runner_and_used_by_a_file() -> None:
    assert all(hasattr(Actions, f"_{action}") for action in ACTIONS)
    used = {step.action[0] for scenario in scenarios().values() for step in scenario.steps}
    assert used == set(ACTIONS)


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ("  - {caption: x}", "exactly one action, not 0"),
        (
            "  - {caption: x, read: {account: 1, balance: 1}, locked: {account: 1}}",
            "exactly one action, not 2",
        ),
        ("  - {caption: x, fault: {kind: flood}}", "'flood' is not one of"),
        ("  - {caption: x, read: {account: 1, balnce: 1}}", "unknown field"),
        ("  - {caption: x, fly: {}}", "unknown field"),
        ("  - [", "file.yaml"),
    ],
)
def test_what_is_wrong_is_named(tmp_path: Path, steps: str, words: str) -> None:
    path = tmp_path / "file.yaml"
    path.write_text(HEAD + steps)
    with pytest.raises(ScenarioError, match=words):
        read(path)


def test_the_lesson_of_the_manual_is_the_one_that_the_lab_gives_out() -> None:
    manual = (Path(__file__).parents[2] / "docs" / "howto" / "scenarios.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"```yaml\n(.*?)```", manual, re.DOTALL)
    assert example == LESSON.read_text(encoding="utf-8")
    assert len(read(LESSON).rounds()) == 4


@pytest.mark.parametrize(
    ("text", "line", "words"),
    [
        (f"{HEAD}  - caption: x\n    raed: {{account: 1, balance: 1}}", 6, "did you mean 'read'"),
        (f"{HEAD}  - caption: x\n    read: {{account: one, balance: 1}}", 6, "a whole number, got text"),
        (f"{HEAD}  - caption: x\n    read: {{account: 9001, balance: 1}}", 6, "there are 1 to 9000"),
        (f"{HEAD}  - caption: x\n    fault: {{kind: kill, node: victim}}", 6, "no victim"),
        (f"{HEAD}  - caption: x\n    fault: {{kind: kill, node: n10}}", 6, "there are n1 to n9"),
        (f"{HEAD}  - caption: The {{boss of 1}}\n    read: {{account: 1, balance: 1}}", 5, "is not a node"),
        (f"{HEAD}  - caption: x\n    resolve: {{name: t, expect: [committed]}}", 6, "as: t"),
        (f"{HEAD}  - caption: x\n    burst: {{from: [[1, 9000]], to: 9, amount: 1}}", 6, "1 to 500 accounts"),
        (f"{HEAD}  - caption: x\n    caption: y", 6, "appear only once"),
        ("title: &t T\nabout: *t\n", 2, "aliases (*) are not allowed"),
        ("title: T\n\tabout: A", 2, "not valid YAML"),
    ],
)
def test_a_mistake_in_a_lesson_has_a_line(text: str, line: int, words: str) -> None:
    with pytest.raises(ScenarioError) as found:
        parse(text.encode(), "my.yaml")
    assert str(found.value).startswith(f"my.yaml, line {line}: "), found.value
    assert words in str(found.value)


STEP = "  - caption: x\n    transfer: {from: 1, to: 2, amount: 1}\n    ask:\n      question: Q\n"


@pytest.mark.parametrize(
    ("ask", "words"),
    [
        ("      answer: committed", "unknown field 'answer'"),
        ("      choices: [yes, no]", "quotes"),
        ("      outcome: it\n      choices: [maybe, committed]", "'maybe' is not a possible answer"),
        ("      leader: {cluster: 1}\n      choices: [n1, n4]", "'n4' is not a possible answer"),
        ("      outcome: it\n      home: {account: 1}", "exactly one of leader, outcome, balance, home"),
        ("      outcome: other", "write 'it'"),
        ("      balance: {account: 1}\n      choices: [ten, 10]", "not a balance"),
    ],
)
def test_a_question_holds_no_answer_and_can_be_answered(ask: str, words: str) -> None:
    with pytest.raises(ScenarioError, match=words):
        parse(f"{HEAD}{STEP}{ask}".encode(), "my.yaml")


@pytest.mark.parametrize(
    # Each bracket has a line of its own, because YAML's scanner is slow on many of them in one line.
    "data",
    [b"[\n" * 30_000, b"x" * 70_000, b"\xff\xfe\x00", b"", b"\x00\x01", b"title: 2021-99-99"],
)
def test_a_file_that_is_anything_else_is_refused_in_words(data: bytes) -> None:
    with pytest.raises(ScenarioError, match=r"^my\.yaml"):
        parse(data, "my.yaml")


def test_a_lesson_may_be_saved_as_windows_does() -> None:
    text = LESSON.read_text(encoding="utf-8").replace("\n", "\r\n")
    assert parse(text.encode("utf-16"), "a") == parse(text.encode("utf-8-sig"), "a") == read(LESSON)
    assert parse(text.replace("One node dies", "Tödlich").encode("cp1252"), "a").title == "Tödlich"


def test_a_guess_about_an_outcome_that_is_not_final_is_followed_by_one_about_the_final_outcome() -> None:
    """A guess that is wrong for now and comes true later would otherwise stay marked as wrong."""
    found = 0
    for name, scenario in scenarios().items():
        for index, step in enumerate(scenario.steps):
            order = step.transfer
            if step.ask is None or step.ask.outcome is None or order is None:
                continue
            if not {"unknown", "refused"} & set(
                [order.expect] if isinstance(order.expect, str) else order.expect
            ):
                continue
            found += 1
            assert isinstance(step.ask.choices, dict) and "open" in step.ask.choices, name
            later = [one for one in scenario.steps[index:] if one.resolve and one.resolve.name == order.as_]
            assert later and later[0].ask is not None and later[0].ask.outcome, name
    assert found, "Lose a majority has such a question"


@pytest.mark.parametrize("key", ["balance", "home", "together"])
def test_a_misspelled_key_in_a_question_gets_the_right_hint(key: str) -> None:
    with pytest.raises(ScenarioError, match="did you mean 'account'"):
        parse(f"{HEAD}{STEP}      {key}: {{acount: 1}}".encode(), "my.yaml")
