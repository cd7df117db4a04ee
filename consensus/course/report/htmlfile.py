"""Renders the course's completed report form as one self-contained, printable HTML file."""

from __future__ import annotations

from html import escape
from pathlib import Path
from typing import Any, Final

from consensus.course.report.htmlparts import (
    levels,
    pairs,
    performance,
    print_view,
    reshard,
    table,
    tables,
    why,
)

STYLE: Final = Path(__file__).with_suffix(".css").read_text(encoding="utf-8")
COMMANDS_MAX: Final = 40
COMMANDS_SHOWN: Final = 12
"""A set with more than ``COMMANDS_MAX`` commands shows only its first ``COMMANDS_SHOWN``."""


def text(document: dict[str, Any]) -> str:
    """Render the document of ``manage.py report --json``, even one from an earlier release."""
    cases = document["cases"]
    machine = ", ".join(f"{name} {value}" for name, value in document["machine"].items())
    file_line = f"Test sets: <strong>{escape(document['file'])}</strong>. " if "file" in document else ""
    rows = [
        (
            f'<a href="#case-{case["case"]}">{case["case"]}</a>',
            f"{escape(case['title'])}{_asks(case)}",
            _verdict(case),
            f"{case['seconds']:.1f}",
        )
        for case in cases
    ]
    return "".join(
        (
            '<!DOCTYPE html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            "<title>Reference for the report form</title>",
            f"<style>{STYLE}</style></head><body><main><h1>Reference for the report form</h1>",
            f"<p>{file_line}{document['passed']} of {len(cases)} cases have all that the form asks ",
            "for.</p>",
            "<p>These are the results of Paxos Bank, to grade by and to compare with. Outcomes and balances ",
            "follow from one rule: a transfer commits exactly when each cluster that it touches has a ",
            "majority and the sender has the money. Which node takes over from a failed leader, and every ",
            "figure of Performance, may differ from run to run.</p>",
            table(("Case", "About", "Verdict", "Seconds"), rows, numeric_columns=1),
            *map(_case, cases),
            f'<p class="muted">Version {escape(document["commit"])}; {escape(machine)}.</p>',
            "</main></body></html>",
        )
    )


def _asks(case: dict[str, Any]) -> str:
    asks = case.get("asks")
    return f'<br><span class="muted">The form asks for {escape(", ".join(asks))}.</span>' if asks else ""


def _verdict(case: dict[str, Any]) -> str:
    return f'<span class="verdict">{"ok" if case["ok"] else "not ok"}</span>'


def _case(case: dict[str, Any]) -> str:
    number, asks = case["case"], case.get("asks", ())
    parts = [f'<section id="case-{number}"><h2>{number}. {escape(case["title"])} {_verdict(case)}</h2>']
    if asks:
        parts.append(f'<p class="muted">The form asks for {escape(", ".join(asks))}. {_bank(case)}</p>')
    parts += [f'<p class="wrong">{escape(sentence)}</p>' for sentence in case["wrong"]]
    parts += (_commands(set_report, case.get("reasons")) for set_report in case["sets"])
    parts.append(tables(case))
    if "the reasons" in asks and case["reasons"] is not None:
        parts.append(why(case["reasons"]))
    if case.get("views") is not None:
        parts.append(print_view(case["views"]))
    if case["reshard"] is not None:
        parts.append(reshard(case["reshard"]))
    if case.get("levels") is not None:
        parts.append(levels(case["levels"]))
    elif case["benches"] or "Performance" in asks:
        parts.append(performance(case))
    return "".join((*parts, "</section>"))


def _bank(case: dict[str, Any]) -> str:
    notes = " ".join(f"{note[0].upper()}{note[1:]}." for note in case["notes"])
    return escape(f"Bank: {case['bank']}. {notes}" if case["bank"] else notes)


def _commands(set_report: dict[str, Any], reasons: dict[str, Any] | None) -> str:
    """The commands and their outcomes in the order of the file, then the reasons why some had no effect."""
    rows = set_report["commands"]
    shown_count = len(rows) if len(rows) <= COMMANDS_MAX else COMMANDS_SHOWN
    items = [f"<li>{_command(row)} {_outcome_text(row)}</li>" for row in rows[:shown_count]]
    omitted = rows[shown_count:]
    omitted_html = ""
    if omitted:
        done = sum(row["outcome"] in ("committed", "ok") for row in omitted)
        omitted_html = f"<p>and {len(omitted)} more, of which {done} committed or were answered.</p>"
    live = ", ".join(f"n{node}" for node in set_report["live"])
    reason_texts = reasons["commands"] if reasons else [row["reason"] for row in rows]
    failed = [
        (_command(row), escape(reason))
        for row, reason in zip(rows, reason_texts, strict=True)
        if reason and row["outcome"] not in ("committed", "ok")
    ]
    failures_html = f"<h3>Why commands did nothing</h3>{pairs(failed[:COMMANDS_MAX])}" if failed else ""
    list_html = f'<ol class="commands">{"".join(items)}</ol>'
    return f"<p>Live at first: {live}.</p>{list_html}{omitted_html}{failures_html}"


def _command(row: dict[str, Any]) -> str:
    """Format a command as in the file, but undo a spreadsheet's change of ``(1002)`` to ``-1002``."""
    text = row["command"]
    if text.startswith("-"):
        text = f"({text[1:].strip()})"
    return f"<code>{escape(text)}</code>"


def _outcome_text(row: dict[str, Any]) -> str:
    if row["balance"] is not None:
        return f"reads {row['balance']}"
    if row["kind"] in ("fail", "recover"):
        return "" if row["outcome"] == "ok" else "did nothing"
    if row["kind"] == "read":
        return "has no answer"
    committed = "committed" in (row["outcome"], row["resolved"])
    return "committed" if committed else "<strong>did not commit</strong>"
