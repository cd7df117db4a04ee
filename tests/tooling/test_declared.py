"""The faults and figures of a node are declared once; a script hands them to the pages."""

from __future__ import annotations

from consensus.protocol import faults
from scripts import declared


def test_the_generated_module_is_up_to_date() -> None:
    assert declared.TARGET.read_text(encoding="utf-8") == declared.build_module(), "run scripts/declared.py"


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
