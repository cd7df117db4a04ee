"""Renders the course's completed report form as one self-contained, printable HTML file."""

from __future__ import annotations

from html import escape
from pathlib import Path
from typing import Any, Final

from consensus.course.report.htmlparts import (
    render_balance_reasons,
    render_balance_tables,
    render_labelled_list,
    render_level_comparison,
    render_performance,
    render_reshard,
    render_table,
    render_views,
)

STYLE: Final = Path(__file__).with_suffix(".css").read_text(encoding="utf-8")
COMMANDS_MAX: Final = 40
COMMANDS_SHOWN: Final = 12
"""A set with more than ``COMMANDS_MAX`` commands shows only its first ``COMMANDS_SHOWN``."""


def render_html(document: dict[str, Any]) -> str:
    """Render the document that ``manage.py report --json`` writes.

    The document may come from an earlier release, and may therefore lack some keys.
    """
    cases = document["cases"]
    machine_text = ", ".join(f"{name} {value}" for name, value in document["machine"].items())
    file_line = f"Test sets: <strong>{escape(document['file'])}</strong>. " if "file" in document else ""
    overview_rows = [
        (
            f'<a href="#case-{case["case"]}">{case["case"]}</a>',
            f"{escape(case['title'])}{_render_required_parts(case)}",
            _render_verdict(case),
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
            render_table(("Case", "About", "Verdict", "Seconds"), overview_rows, numeric_columns=1),
            *map(_render_case, cases),
            f'<p class="muted">Version {escape(document["commit"])}; {escape(machine_text)}.</p>',
            "</main></body></html>",
        )
    )


def _render_required_parts(case: dict[str, Any]) -> str:
    required_parts = case.get("asks")
    if not required_parts:
        return ""
    return f'<br><span class="muted">The form asks for {escape(", ".join(required_parts))}.</span>'


def _render_verdict(case: dict[str, Any]) -> str:
    return f'<span class="verdict">{"ok" if case["ok"] else "not ok"}</span>'


def _render_case(case: dict[str, Any]) -> str:
    number, required_parts = case["case"], case.get("asks", ())
    heading = f"{number}. {escape(case['title'])} {_render_verdict(case)}"
    fragments = [f'<section id="case-{number}"><h2>{heading}</h2>']
    if required_parts:
        parts_text = escape(", ".join(required_parts))
        fragments.append(f'<p class="muted">The form asks for {parts_text}. {_describe_bank(case)}</p>')
    fragments += [f'<p class="wrong">{escape(error)}</p>' for error in case["wrong"]]
    fragments += (_render_commands(set_report, case.get("reasons")) for set_report in case["sets"])
    fragments.append(render_balance_tables(case))
    if "the reasons" in required_parts and case["reasons"] is not None:
        fragments.append(render_balance_reasons(case["reasons"]))
    if case.get("views") is not None:
        fragments.append(render_views(case["views"]))
    if case["reshard"] is not None:
        fragments.append(render_reshard(case["reshard"]))
    if case.get("levels") is not None:
        fragments.append(render_level_comparison(case["levels"]))
    elif case["benches"] or "Performance" in required_parts:
        fragments.append(render_performance(case))
    return "".join((*fragments, "</section>"))


def _describe_bank(case: dict[str, Any]) -> str:
    """The size of the bank, followed by the case's notes as sentences."""
    notes = " ".join(f"{note[0].upper()}{note[1:]}." for note in case["notes"])
    return escape(f"Bank: {case['bank']}. {notes}" if case["bank"] else notes)


def _render_commands(set_report: dict[str, Any], reasons: dict[str, Any] | None) -> str:
    """Render a test set's commands with their outcomes, and then the reasons why some had no effect."""
    results = set_report["commands"]
    shown_count = len(results) if len(results) <= COMMANDS_MAX else COMMANDS_SHOWN
    items = [
        f"<li>{_render_command(result)} {_render_outcome(result)}</li>" for result in results[:shown_count]
    ]
    omitted_results = results[shown_count:]
    omitted_html = ""
    if omitted_results:
        succeeded_count = sum(result["outcome"] in ("committed", "ok") for result in omitted_results)
        omitted_html = (
            f"<p>and {len(omitted_results)} more, of which {succeeded_count} committed or were answered.</p>"
        )
    live_nodes = ", ".join(f"n{node}" for node in set_report["live"])
    reason_texts = reasons["commands"] if reasons else [result["reason"] for result in results]
    failures = [
        (_render_command(result), escape(reason))
        for result, reason in zip(results, reason_texts, strict=True)
        if reason and result["outcome"] not in ("committed", "ok")
    ]
    failures_html = ""
    if failures:
        failures_html = f"<h3>Why commands did nothing</h3>{render_labelled_list(failures[:COMMANDS_MAX])}"
    list_html = f'<ol class="commands">{"".join(items)}</ol>'
    return f"<p>Live at first: {live_nodes}.</p>{list_html}{omitted_html}{failures_html}"


def _render_command(result: dict[str, Any]) -> str:
    """Render a command as it is written in the file of test sets.

    Spreadsheets turn the read command ``(1002)`` into ``-1002``. That change is undone.
    """
    command_text = result["command"]
    if command_text.startswith("-"):
        command_text = f"({command_text[1:].strip()})"
    return f"<code>{escape(command_text)}</code>"


def _render_outcome(result: dict[str, Any]) -> str:
    if result["balance"] is not None:
        return f"reads {result['balance']}"
    if result["kind"] in ("fail", "recover"):
        return "" if result["outcome"] == "ok" else "did nothing"
    if result["kind"] == "read":
        return "has no answer"
    # "resolved" is the final outcome of a transfer whose outcome was unknown at the deadline.
    is_committed = "committed" in (result["outcome"], result["resolved"])
    return "committed" if is_committed else "<strong>did not commit</strong>"
