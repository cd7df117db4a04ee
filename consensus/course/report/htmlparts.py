"""Renders the parts of one case of the course's report form as HTML: balances, reasons, views, metrics.

The arguments are pieces of the JSON document that ``manage.py report --json`` writes. The headings
PrintBalance, PrintDB, PrintView and PrintReshard are the course's names for these outputs.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import Any, Final

COLUMNS_MAX: Final = 14
"""The number of account columns that fit on a printed page. More accounts continue in another table."""
ACCOUNTS_SHOWN_MAX: Final = 140
REASONS_SHOWN_MAX: Final = 100


def render_table(
    headings: Sequence[str], rows: Iterable[Sequence[str]], *, numeric_columns: int = 0, caption: str = ""
) -> str:
    """Render a table whose cells are already HTML. The last ``numeric_columns`` columns hold numbers."""
    first_numeric_column = len(headings) - numeric_columns

    def class_attribute(column: int) -> str:
        return ' class="num"' if column >= first_numeric_column else ""

    head = "".join(
        f'<th scope="col"{class_attribute(column)}>{name}</th>' for column, name in enumerate(headings)
    )
    body = "".join(
        "<tr>"
        + "".join(f"<td{class_attribute(column)}>{cell}</td>" for column, cell in enumerate(row))
        + "</tr>"
        for row in rows
    )
    caption_html = f"<caption>{caption}</caption>" if caption else ""
    return (
        f'<div class="scroll"><table>{caption_html}<thead><tr>{head}</tr></thead>'
        f"<tbody>{body}</tbody></table></div>"
    )


def render_balance_tables(case: dict[str, Any]) -> str:
    """Render the case's balance tables, which the course calls PrintBalance or PrintDB."""
    balance_tables = case.get("tables") or []
    if not balance_tables:
        return ""
    name = "PrintDB" if "PrintDB" in case["asks"] else "PrintBalance"
    return f'<h3>{name}</h3><div class="tables">{"".join(map(_render_balance_table, balance_tables))}</div>'


def _render_balance_table(balance_table: dict[str, Any]) -> str:
    """Render one balance table, with a row per node (marked if it is down) and a column per account."""
    accounts = balance_table["accounts"]
    fragments = []
    for start in range(0, min(len(accounts), ACCOUNTS_SHOWN_MAX), COLUMNS_MAX):
        columns = slice(start, start + COLUMNS_MAX)
        head = "".join(f'<th scope="col" class="num">{account}</th>' for account in accounts[columns])
        rows = "".join(_render_node_row(row, columns) for row in balance_table["rows"])
        fragments.append(
            f'<div class="scroll"><table><thead><tr><th scope="col">Node</th>{head}</tr></thead>'
            f"<tbody>{rows}</tbody></table></div>"
        )
    if len(accounts) > ACCOUNTS_SHOWN_MAX:
        fragments.append(f"<p>and {len(accounts) - ACCOUNTS_SHOWN_MAX} more accounts in the JSON file.</p>")
    return "".join(fragments)


def _render_node_row(row: dict[str, Any], columns: slice) -> str:
    cells = "".join(
        f'<td class="num">{"–" if balance is None else balance}</td>' for balance in row["balances"][columns]
    )
    css_class, suffix = (' class="down"', " (down)") if row["down"] else ("", "")
    return f'<tr{css_class}><th scope="row">n{row["node"]}{suffix}</th>{cells}</tr>'


def render_balance_reasons(reasons: dict[str, Any]) -> str:
    """Render the explanation of each balance."""
    explanations = [(str(account), escape(reason)) for account, reason in reasons["balances"].items()]
    list_html = render_labelled_list(explanations[:REASONS_SHOWN_MAX])
    omitted_count = len(explanations) - REASONS_SHOWN_MAX
    footer = f"<p>and {omitted_count} more in the JSON file.</p>" if omitted_count > 0 else ""
    return f"<h3>Why nodes hold these balances</h3>{list_html}{footer}"


def render_labelled_list(items: Iterable[tuple[str, str]]) -> str:
    """Render (label, text) pairs as a list. Both are already HTML."""
    return f'<ul class="pairs">{"".join(f"<li><b>{label}</b> {text}</li>" for label, text in items)}</ul>'


def render_views(views: list[dict[str, Any]]) -> str:
    """Render each NEW-VIEW message (a new leader's announcement) with all its parameters."""
    if not views:
        return "<h3>PrintView</h3><p>No NEW-VIEW: every cluster kept its first leader.</p>"
    rows = [
        (
            str(view["cluster"]),
            f"n{view['leader']}",
            _format_ballot(view["ballot"]),
            str(view["slot"]),
            str(view["watermark"]),
            str(view["checkpoint"]),
            ", ".join(
                f"{entry['slot']} of ballot {_format_ballot(entry['ballot'])}" for entry in view["slots"]
            )
            or "none",
            escape(view["why"]),
        )
        for view in views
    ]
    headings = (
        "Cluster",
        "Leader",
        "Ballot",
        "Slot",
        "Chosen up to",
        "Checkpoint",
        "Slots proposed again",
        "Why",
    )
    return f"<h3>PrintView</h3>{render_table(headings, rows)}"


def _format_ballot(ballot: Sequence[int]) -> str:
    return f"({ballot[0]}, {ballot[1]})"


def render_reshard(result: dict[str, Any]) -> str:
    """Render the account moves of PrintReshard, and the balances of moved accounts afterwards."""
    fragments = ["<h3>PrintReshard</h3>"]
    if result["reason"]:
        fragments.append(f"<p>{escape(result['reason'])}</p>")
    if result["moves"]:
        moves_text = ", ".join(
            f"({account}, c{source}, c{target})" for account, source, target in result["moves"]
        )
        omitted_count = result["moved"] - len(result["moves"])
        omitted_text = f" and {omitted_count} more" if omitted_count else ""
        percentages = f"{result['before_pct']:.0f} % before, {result['predicted_pct']:.0f} % with these moves"
        fragments.append(
            f"<p><code>{moves_text}</code>{omitted_text}. Transfers across clusters: {percentages}.</p>"
        )
    rows = [
        (
            str(moved_account["account"]),
            _format_balances(moved_account["table"]["rows"]),
            escape(moved_account["why"]),
        )
        for moved_account in result.get("balances", ())
    ]
    if rows:
        fragments.append(render_table(("Account", "PrintBalance afterwards", "Why it moved"), rows))
    return "".join(fragments)


def _format_balances(rows: list[dict[str, Any]]) -> str:
    """Format the balance of one account on each node, as PrintBalance does: ``n1 : 10, n2 : 8 (down)``."""
    node_texts = []
    for row in rows:
        balance = row["balances"][0]
        suffix = " (down)" if row["down"] else ""
        node_texts.append(f"n{row['node']} : {'–' if balance is None else balance}{suffix}")
    return ", ".join(node_texts)


def render_performance(case: dict[str, Any]) -> str:
    """Render throughput and latency. Latency is measured from a client's request to its answer."""
    labelled_metrics = [("the set's commands", _test_set_metrics(result)) for result in case["sets"]]
    labelled_metrics += [
        (f"<code>{escape(bench_input['bench'])}</code>", result)
        for bench_input, result in zip(case["inputs"], case["benches"], strict=False)
    ]
    rows = [
        (
            label,
            f"{metrics['throughput_tps']:,.0f}",
            *(_format_ms(metrics["latency_ms"].get(name)) for name in ("mean", "p50", "p99")),
            str(metrics.get("committed", "")),
            str(sum(metrics["aborted"].values())) if "aborted" in metrics else "",
        )
        for label, metrics in labelled_metrics
    ]
    headings = ("Load", "Per second", "Mean, ms", "p50, ms", "p99, ms", "Committed", "Aborted")
    return f"<h3>Performance</h3>{render_table(headings, rows, numeric_columns=6)}"


def _test_set_metrics(set_report: dict[str, Any]) -> dict[str, Any]:
    """A test set's metrics, with its counts of committed and aborted transfers."""
    # "resolved" is the final outcome of a transfer whose outcome was unknown at the deadline.
    outcomes = [
        row["resolved"] or row["outcome"] for row in set_report["commands"] if row["kind"] == "transfer"
    ]
    committed_count = outcomes.count("committed")
    aborted_by_reason = {"": len(outcomes) - committed_count}  # shaped like a benchmark's result
    return {**set_report["performance"], "committed": committed_count, "aborted": aborted_by_reason}


def render_level_comparison(comparison: dict[str, Any]) -> str:
    """Render the comparison of two consistency levels: rounds, conclusion, and how each level works."""
    rounds_by_level = comparison["rounds"]
    level_names = list(rounds_by_level)
    round_count = len(rounds_by_level[level_names[0]])
    rows = []
    for round_index in range(round_count):
        cells = [str(round_index + 1)]
        for name in level_names:
            cells += _cells_for_round(rounds_by_level[name][round_index])
        rows.append(cells)
    headings = [
        "Round",
        *(
            f"{name}: {metric}"
            for name in level_names
            for metric in ("per second", "reads p50, ms", "p99, ms")
        ),
    ]
    descriptions_html = render_labelled_list((name, escape(text)) for name, text in comparison["how"].items())
    table_html = render_table(headings, rows, numeric_columns=len(headings) - 1)
    conclusion = escape(comparison["text"])
    return f"<h3>Performance</h3><p>{conclusion}</p>{table_html}<h3>How</h3>{descriptions_html}"


def _cells_for_round(measurement: dict[str, Any]) -> tuple[str, str, str]:
    return (
        f"{measurement['throughput_tps']:,.0f}",
        _format_ms(measurement["p50_ms"]),
        _format_ms(measurement["p99_ms"]),
    )


def _format_ms(value: float | None) -> str:
    return "" if value is None else f"{value:.2f}"
