"""Renders the parts of one case of the course's report form as HTML: balances, reasons, views, metrics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import Any, Final

COLUMNS_MAX: Final = 14
"""The number of account columns that fit on a printed page. More accounts continue in another table."""
ACCOUNTS_SHOWN: Final = 140
REASONS_SHOWN: Final = 100


def table(
    headings: Sequence[str], rows: Iterable[Sequence[str]], *, numeric_columns: int = 0, caption: str = ""
) -> str:
    """Render a table whose cells are already HTML. The last ``numeric_columns`` columns hold numbers."""
    first_numeric = len(headings) - numeric_columns

    def align(i: int) -> str:
        return ' class="num"' if i >= first_numeric else ""

    head = "".join(f'<th scope="col"{align(i)}>{name}</th>' for i, name in enumerate(headings))
    body = "".join(
        "<tr>" + "".join(f"<td{align(i)}>{cell}</td>" for i, cell in enumerate(row)) + "</tr>" for row in rows
    )
    title = f"<caption>{caption}</caption>" if caption else ""
    return (
        f'<div class="scroll"><table>{title}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table></div>'
    )


def tables(case: dict[str, Any]) -> str:
    """Render the case's balance tables, which the course calls PrintBalance or PrintDB."""
    balance_tables = case.get("tables") or []
    if not balance_tables:
        return ""
    name = "PrintDB" if "PrintDB" in case["asks"] else "PrintBalance"
    return f'<h3>{name}</h3><div class="tables">{"".join(map(balances, balance_tables))}</div>'


def balances(balance_table: dict[str, Any]) -> str:
    """Render one balance table, with a row per node (marked if it is down) and a column per account."""
    accounts = balance_table["accounts"]
    parts = []
    for start in range(0, min(len(accounts), ACCOUNTS_SHOWN), COLUMNS_MAX):
        columns = slice(start, start + COLUMNS_MAX)
        head = "".join(f'<th scope="col" class="num">{account}</th>' for account in accounts[columns])
        rows = "".join(_row(row, columns) for row in balance_table["rows"])
        parts.append(
            f'<div class="scroll"><table><thead><tr><th scope="col">Node</th>{head}</tr></thead>'
            f"<tbody>{rows}</tbody></table></div>"
        )
    if len(accounts) > ACCOUNTS_SHOWN:
        parts.append(f"<p>and {len(accounts) - ACCOUNTS_SHOWN} more accounts in the JSON file.</p>")
    return "".join(parts)


def _row(row: dict[str, Any], columns: slice) -> str:
    cells = "".join(
        f'<td class="num">{"–" if balance is None else balance}</td>' for balance in row["balances"][columns]
    )
    css_class, suffix = (' class="down"', " (down)") if row["down"] else ("", "")
    return f'<tr{css_class}><th scope="row">n{row["node"]}{suffix}</th>{cells}</tr>'


def why(reasons: dict[str, Any]) -> str:
    """Render the explanation of each balance."""
    explanations = [(str(account), escape(reason)) for account, reason in reasons["balances"].items()]
    more = f"<p>and {len(explanations) - REASONS_SHOWN} more in the JSON file.</p>"
    footer = more if len(explanations) > REASONS_SHOWN else ""
    return f"<h3>Why nodes hold these balances</h3>{pairs(explanations[:REASONS_SHOWN])}{footer}"


def pairs(items: Iterable[tuple[str, str]]) -> str:
    """Render a list of names, each followed by its text."""
    return f'<ul class="pairs">{"".join(f"<li><b>{name}</b> {text}</li>" for name, text in items)}</ul>'


def print_view(views: list[dict[str, Any]]) -> str:
    """Render each NEW-VIEW message (a new leader's announcement) with all its parameters."""
    if not views:
        return "<h3>PrintView</h3><p>No NEW-VIEW: every cluster kept its first leader.</p>"
    rows = [
        (
            str(view["cluster"]),
            f"n{view['leader']}",
            f"({view['ballot'][0]}, {view['ballot'][1]})",
            str(view["slot"]),
            str(view["watermark"]),
            str(view["checkpoint"]),
            ", ".join(
                f"{entry['slot']} of ballot ({entry['ballot'][0]}, {entry['ballot'][1]})"
                for entry in view["slots"]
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
    return f"<h3>PrintView</h3>{table(headings, rows)}"


def reshard(result: dict[str, Any]) -> str:
    """Render the account moves of PrintReshard, and the balances of moved accounts afterwards."""
    parts = ["<h3>PrintReshard</h3>"]
    if result["reason"]:
        parts.append(f"<p>{escape(result['reason'])}</p>")
    if result["moves"]:
        triplets = ", ".join(
            f"({account}, c{source}, c{target})" for account, source, target in result["moves"]
        )
        omitted_count = result["moved"] - len(result["moves"])
        more = f" and {omitted_count} more" if omitted_count else ""
        share = f"{result['before_pct']:.0f} % before, {result['predicted_pct']:.0f} % with these moves"
        parts.append(f"<p><code>{triplets}</code>{more}. Transfers across clusters: {share}.</p>")
    rows = [
        (str(moved["account"]), _printed(moved["table"]["rows"]), escape(moved["why"]))
        for moved in result.get("balances", ())
    ]
    if rows:
        parts.append(table(("Account", "PrintBalance afterwards", "Why it moved"), rows))
    return "".join(parts)


def _printed(rows: list[dict[str, Any]]) -> str:
    """The balance of one account, as PrintBalance writes it."""
    return ", ".join(
        f"n{row['node']} : {'–' if row['balances'][0] is None else row['balances'][0]}"
        f"{' (down)' if row['down'] else ''}"
        for row in rows
    )


def performance(case: dict[str, Any]) -> str:
    """Render throughput and latency. Latency is measured from a client's request to its answer."""
    figures = [("the set's commands", _set_metrics(result)) for result in case["sets"]]
    figures += [
        (f"<code>{escape(bench_input['bench'])}</code>", result)
        for bench_input, result in zip(case["inputs"], case["benches"], strict=False)
    ]
    rows = [
        (
            label,
            f"{metrics['throughput_tps']:,.0f}",
            *(_ms(metrics["latency_ms"].get(name)) for name in ("mean", "p50", "p99")),
            str(metrics.get("committed", "")),
            str(sum(metrics["aborted"].values())) if "aborted" in metrics else "",
        )
        for label, metrics in figures
    ]
    headings = ("Load", "Per second", "Mean, ms", "p50, ms", "p99, ms", "Committed", "Aborted")
    return f"<h3>Performance</h3>{table(headings, rows, numeric_columns=6)}"


def _set_metrics(set_report: dict[str, Any]) -> dict[str, Any]:
    """A set's metrics, with its counts of committed and aborted transfers."""
    outcomes = [
        row["resolved"] or row["outcome"] for row in set_report["commands"] if row["kind"] == "transfer"
    ]
    committed = outcomes.count("committed")
    aborted_by_reason = {"": len(outcomes) - committed}  # shaped like a benchmark's result
    return {**set_report["performance"], "committed": committed, "aborted": aborted_by_reason}


def levels(comparison: dict[str, Any]) -> str:
    """Render the comparison of two consistency levels: rounds, conclusion, and how each level works."""
    level_names = list(comparison["rounds"])
    rows = [
        (
            str(number),
            *(cell for name in level_names for cell in _cells(comparison["rounds"][name][number - 1])),
        )
        for number in range(1, len(comparison["rounds"][level_names[0]]) + 1)
    ]
    headings = [
        "Round",
        *(f"{name}: {what}" for name in level_names for what in ("per second", "reads p50, ms", "p99, ms")),
    ]
    how = pairs((name, escape(text)) for name, text in comparison["how"].items())
    figures = table(headings, rows, numeric_columns=len(headings) - 1)
    return f"<h3>Performance</h3><p>{escape(comparison['text'])}</p>{figures}<h3>How</h3>{how}"


def _cells(measurement: dict[str, Any]) -> tuple[str, str, str]:
    return f"{measurement['throughput_tps']:,.0f}", _ms(measurement["p50_ms"]), _ms(measurement["p99_ms"])


def _ms(value: float | None) -> str:
    return "" if value is None else f"{value:.2f}"
