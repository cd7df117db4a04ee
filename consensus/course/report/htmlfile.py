"""Renders the course's completed report form as one self-contained, printable HTML file."""

from pathlib import Path
from typing import Any

from consensus.course.testset.prints import balances_text
from consensus.files import templates


def render_html(document: dict[str, Any]) -> str:
    """Render the document that ``manage.py report --json`` writes, in this release or an earlier one."""
    return templates.render(
        Path(__file__).with_suffix(".jinja"),
        document=document,
        zip=zip,
        print_balance=_print_balance,
        transfer_counts=_transfer_counts,
    )


def _print_balance(rows: list[dict[str, Any]]) -> str:
    return ", ".join(
        balances_text({row["node"]: row["balances"][0]}) + (" (down)" if row["down"] else "") for row in rows
    )


def _transfer_counts(results: list[dict[str, Any]]) -> tuple[int, int]:
    """How many transfers committed, even after their deadline, and how many did not."""
    outcomes = [result["resolved"] or result["outcome"] for result in results if result["kind"] == "transfer"]
    return outcomes.count("committed"), len(outcomes) - outcomes.count("committed")
