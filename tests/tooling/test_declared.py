"""Faults, figures and words are declared once; a script hands them to the pages."""

from consensus.protocol import faults
from scripts import declared


def test_the_generated_files_are_up_to_date() -> None:
    for path, text in declared.build_files().items():
        assert path.read_text(encoding="utf-8") == text, f"run scripts/declared.py for {path.name}"


def test_released_states_offer_the_released_actions() -> None:
    released = {
        "up": ["fail", "kill", "restart", "pause"],
        "failed": ["recover", "kill", "restart"],
        "paused": ["kill", "restart", "resume"],
        "killed": ["restart"],
        "down": ["kill", "restart"],
    }
    names = {name for actions in released.values() for name in actions}
    assert {
        state: [name for name in faults.actions_in(state) if name in names] for state in released
    } == released
