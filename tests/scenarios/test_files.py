"""Tests the built-in scenario files, and the error messages for mistakes in a scenario file.

A *lesson* is a scenario that a user writes. ``LESSON`` is the example file that users start from.
"""

import re
from pathlib import Path

import pytest

from consensus.cli.common.command import UsageError
from consensus.cli.scenario import _read_scenario_file
from consensus.scenarios.actions import Actions
from consensus.scenarios.parser import parse
from consensus.scenarios.scenario import FOLDER, LESSON, read, scenarios
from consensus.scenarios.steps import ACTIONS, ScenarioError

HEADER = "title: T\nabout: A\nnext: first-transfer\nsteps:\n"


def test_a_lesson_is_read_whatever_its_name(tmp_path: Path) -> None:
    file = tmp_path / "lesson.txt"
    with pytest.raises(UsageError, match="no scenario"):
        _read_scenario_file(file, [])
    file.write_bytes(LESSON.read_bytes())
    assert _read_scenario_file(file, []).title == read(LESSON).title


def test_next_links_form_a_cycle_through_all_scenarios() -> None:
    assert set(scenarios()) == {path.stem for path in FOLDER.glob("*.yaml")}
    assert len(scenarios()) == 10
    names = list(scenarios())
    assert [scenario.next for scenario in scenarios().values()] == [*names[1:], names[0]]


def test_every_action_is_implemented_and_used_by_a_scenario() -> None:
    assert all(hasattr(Actions, f"_{action}") for action in ACTIONS)
    used_actions = {step.action[0] for scenario in scenarios().values() for step in scenario.steps}
    assert used_actions == set(ACTIONS)


@pytest.mark.parametrize(
    ("steps", "message"),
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
def test_error_names_what_is_wrong_with_a_step(tmp_path: Path, steps: str, message: str) -> None:
    path = tmp_path / "file.yaml"
    path.write_text(HEADER + steps)
    with pytest.raises(ScenarioError, match=message):
        read(path)


def test_lesson_in_the_manual_equals_the_example_file() -> None:
    manual = (Path(__file__).parents[2] / "docs" / "howto" / "scenarios.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"```yaml\n(.*?)```", manual, re.DOTALL)
    assert example == LESSON.read_text(encoding="utf-8")
    assert len(read(LESSON).rounds()) == 4


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        (f"{HEADER}  - caption: x\n    raed: {{account: 1, balance: 1}}", 6, "did you mean 'read'"),
        (f"{HEADER}  - caption: x\n    read: {{account: one, balance: 1}}", 6, "a whole number, got text"),
        (f"{HEADER}  - caption: x\n    read: {{account: 9001, balance: 1}}", 6, "there are 1 to 9000"),
        (f"{HEADER}  - caption: x\n    fault: {{kind: kill, node: victim}}", 6, "no victim"),
        (f"{HEADER}  - caption: x\n    fault: {{kind: kill, node: n10}}", 6, "there are n1 to n9"),
        (f"{HEADER}  - caption: The {{boss of 1}}\n    read: {{account: 1, balance: 1}}", 5, "is not a node"),
        (f"{HEADER}  - caption: x\n    resolve: {{name: t, expect: [committed]}}", 6, "as: t"),
        (
            f"{HEADER}  - caption: x\n    burst: {{from: [[1, 9000]], to: 9, amount: 1}}",
            6,
            "1 to 500 accounts",
        ),
        (f"{HEADER}  - caption: x\n    caption: y", 6, "appear only once"),
        ("title: &t T\nabout: *t\n", 2, "aliases (*) are not allowed"),
        ("title: T\n\tabout: A", 2, "not valid YAML"),
    ],
)
def test_error_in_a_lesson_names_its_line(text: str, line: int, message: str) -> None:
    with pytest.raises(ScenarioError) as raised:
        parse(text.encode(), "my.yaml")
    assert str(raised.value).startswith(f"my.yaml, line {line}: "), raised.value
    assert message in str(raised.value)


STEP_WITH_QUESTION = (
    "  - caption: x\n    transfer: {from: 1, to: 2, amount: 1}\n    ask:\n      question: Q\n"
)


@pytest.mark.parametrize(
    ("ask", "message"),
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
def test_question_must_be_answerable_and_must_not_state_its_answer(ask: str, message: str) -> None:
    with pytest.raises(ScenarioError, match=message):
        parse(f"{HEADER}{STEP_WITH_QUESTION}{ask}".encode(), "my.yaml")


@pytest.mark.parametrize(
    "data", [b"[" * 30_000, b"x" * 70_000, b"\xff\xfe\x00", b"", b"\x00\x01", b"title: 2021-99-99"]
)
def test_arbitrary_bytes_are_refused_with_a_scenario_error(data: bytes) -> None:
    with pytest.raises(ScenarioError, match=r"^my\.yaml"):
        parse(data, "my.yaml")


def test_lesson_may_use_windows_encodings_and_line_endings() -> None:
    text = LESSON.read_text(encoding="utf-8").replace("\n", "\r\n")
    assert parse(text.encode("utf-16"), "a") == parse(text.encode("utf-8-sig"), "a") == read(LESSON)
    assert parse(text.replace("One node dies", "Tödlich").encode("cp1252"), "a").title == "Tödlich"


def test_question_about_open_outcome_is_followed_by_one_about_final_outcome() -> None:
    """Without the second question, a user's guess that only comes true later would stay marked as wrong."""
    open_question_count = 0
    for name, scenario in scenarios().items():
        for index, step in enumerate(scenario.steps):
            transfer = step.transfer
            if step.ask is None or step.ask.outcome is None or transfer is None:
                continue
            expected_outcomes = [transfer.expect] if isinstance(transfer.expect, str) else transfer.expect
            if not {"unknown", "refused"} & set(expected_outcomes):  # the outcome is final
                continue
            open_question_count += 1
            assert isinstance(step.ask.choices, dict) and "open" in step.ask.choices, name
            resolving_steps = [
                later_step
                for later_step in scenario.steps[index:]
                if later_step.resolve and later_step.resolve.name == transfer.as_
            ]
            assert (
                resolving_steps and resolving_steps[0].ask is not None and resolving_steps[0].ask.outcome
            ), name
    assert open_question_count, "the scenario 'Lose a majority' has such a question"


@pytest.mark.parametrize("key", ["balance", "home", "together"])
def test_a_misspelled_key_in_a_question_gets_the_right_hint(key: str) -> None:
    with pytest.raises(ScenarioError, match="did you mean 'account'"):
        parse(f"{HEADER}{STEP_WITH_QUESTION}      {key}: {{acount: 1}}".encode(), "my.yaml")
