"""The parts of a case as HTML: tables of balances, reasons, views, metrics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import Any, Final

COLUMNS_MAX: Final = 14
"""The most columns of accounts that fit a printed page; further accounts follow in another table."""
ACCOUNTS_SHOWN: Final = 140
REASONS_SHOWN: Final = 100


def table(
    heads: Sequence[str], rows: Iterable[Sequence[str]], *, last_numbers: int = 0, caption: str = ""
) -> str:
    """A table of cells that are HTML. The last ``last_numbers`` columns hold numbers."""
    first = len(heads) - last_numbers

    def mark(i: int) -> str:
        return ' class="num"' if i >= first else ""

    head = "".join(f'<th scope="col"{mark(i)}>{name}</th>' for i, name in enumerate(heads))
    body = "".join(
        "<tr>" + "".join(f"<td{mark(i)}>{cell}</td>" for i, cell in enumerate(row)) + "</tr>" for row in rows
    )
    named = f"<caption>{caption}</caption>" if caption else ""
    return (
        f'<div class="scroll"><table>{named}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table></div>'
    )


def tables(case: dict[str, Any]) -> str:
    """PrintBalance or PrintDB."""
    found = case.get("tables") or []
    if not found:
        return ""
    name = "PrintDB" if "PrintDB" in case["asks"] else "PrintBalance"
    return f'<h3>{name}</h3><div class="tables">{"".join(map(balances, found))}</div>'


def balances(found: dict[str, Any]) -> str:
    """A row for each node, marked if it is down, and a column for each account."""
    accounts = found["accounts"]
    parts = []
    for start in range(0, min(len(accounts), ACCOUNTS_SHOWN), COLUMNS_MAX):
        columns = slice(start, start + COLUMNS_MAX)
        head = "".join(f'<th scope="col" class="num">{account}</th>' for account in accounts[columns])
        rows = "".join(_row(row, columns) for row in found["rows"])
        parts.append(
            f'<div class="scroll"><table><thead><tr><th scope="col">Node</th>{head}</tr></thead>'
            f"<tbody>{rows}</tbody></table></div>"
        )
    if len(accounts) > ACCOUNTS_SHOWN:
        parts.append(f"<p>and {len(accounts) - ACCOUNTS_SHOWN} more accounts, which the JSON file has.</p>")
    return "".join(parts)


def _row(row: dict[str, Any], columns: slice) -> str:
    cells = "".join(
        f'<td class="num">{"–" if balance is None else balance}</td>' for balance in row["balances"][columns]
    )
    mark, word = (' class="down"', " (down)") if row["down"] else ("", "")
    return f'<tr{mark}><th scope="row">n{row["node"]}{word}</th>{cells}</tr>'


def why(reasons: dict[str, Any]) -> str:
    """The reason for each balance."""
    held = [(str(account), escape(reason)) for account, reason in reasons["balances"].items()]
    more = f"<p>and {len(held) - REASONS_SHOWN} more, which the JSON file has.</p>"
    left = more if len(held) > REASONS_SHOWN else ""
    return f"<h3>Why nodes hold these balances</h3>{pairs(held[:REASONS_SHOWN])}{left}"


def pairs(found: Iterable[tuple[str, str]]) -> str:
    """A list of names, each followed by its text."""
    return f'<ul class="pairs">{"".join(f"<li><b>{name}</b> {text}</li>" for name, text in found)}</ul>'


def print_view(views: list[dict[str, Any]]) -> str:
    """Each NEW-VIEW with all its parameters."""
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
                f"{each['slot']} of ballot ({each['ballot'][0]}, {each['ballot'][1]})"
                for each in view["slots"]
            )
            or "none",
            escape(view["why"]),
        )
        for view in views
    ]
    heads = (
        "Cluster",
        "Leader",
        "Ballot",
        "Slot",
        "Chosen up to",
        "Checkpoint",
        "Slots proposed again",
        "Why",
    )
    return f"<h3>PrintView</h3>{table(heads, rows)}"


def reshard(found: dict[str, Any]) -> str:
    """The moves of PrintReshard, and the balances of moved accounts afterwards."""
    parts = ["<h3>PrintReshard</h3>"]
    if found["reason"]:
        parts.append(f"<p>{escape(found['reason'])}</p>")
    if found["moves"]:
        triplets = ", ".join(
            f"({account}, c{source}, c{target})" for account, source, target in found["moves"]
        )
        left = found["moved"] - len(found["moves"])
        more = f" and {left} more" if left else ""
        share = f"{found['before_pct']:.0f} % before, {found['predicted_pct']:.0f} % with these moves"
        parts.append(f"<p><code>{triplets}</code>{more}. Transfers across clusters: {share}.</p>")
    rows = [
        (str(moved["account"]), _printed(moved["table"]["rows"]), escape(moved["why"]))
        for moved in found.get("balances", ())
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
    """Throughput and latency, from a client's send to its answer."""
    figures = [("the set's commands", _of_set(each)) for each in case["sets"]]
    figures += [
        (f"<code>{escape(given['bench'])}</code>", each)
        for given, each in zip(case["inputs"], case["benches"], strict=False)
    ]
    rows = [
        (
            what,
            f"{found['throughput_tps']:,.0f}",
            *(_ms(found["latency_ms"].get(name)) for name in ("mean", "p50", "p99")),
            str(found.get("committed", "")),
            str(sum(found["aborted"].values())) if "aborted" in found else "",
        )
        for what, found in figures
    ]
    heads = ("Load", "Per second", "Mean, ms", "p50, ms", "p99, ms", "Committed", "Aborted")
    return f"<h3>Performance</h3>{table(heads, rows, last_numbers=6)}"


def _of_set(found: dict[str, Any]) -> dict[str, Any]:
    """A set's metrics, with its counts of committed and aborted transfers."""
    outcomes = [row["resolved"] or row["outcome"] for row in found["commands"] if row["kind"] == "transfer"]
    committed = outcomes.count("committed")
    return {**found["performance"], "committed": committed, "aborted": {"": len(outcomes) - committed}}


def levels(found: dict[str, Any]) -> str:
    """Both levels round by round, the conclusion, and how the bank implements each level."""
    names = list(found["rounds"])
    rows = [
        (str(number), *(cell for name in names for cell in _cells(found["rounds"][name][number - 1])))
        for number in range(1, len(found["rounds"][names[0]]) + 1)
    ]
    heads = [
        "Round",
        *(f"{name}: {what}" for name in names for what in ("per second", "reads p50, ms", "p99, ms")),
    ]
    how = pairs((name, escape(text)) for name, text in found["how"].items())
    figures = table(heads, rows, last_numbers=len(heads) - 1)
    return f"<h3>Performance</h3><p>{escape(found['text'])}</p>{figures}<h3>How</h3>{how}"


def _cells(found: dict[str, Any]) -> tuple[str, str, str]:
    return f"{found['throughput_tps']:,.0f}", _ms(found["p50_ms"]), _ms(found["p99_ms"])


def _ms(value: float | None) -> str:
    return "" if value is None else f"{value:.2f}"
