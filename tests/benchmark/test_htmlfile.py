"""The HTML report of a benchmark is complete and self-contained, and it escapes all text."""

import json
import re
from html.parser import HTMLParser
from typing import Any

from consensus.benchmark import htmlfile
from consensus.benchmark.load import Window
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.runner import generator_usage


class ParsedPage(HTMLParser):
    """Collects the tags, attributes and text fragments of a page."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.attributes: list[tuple[str, str]] = []
        self.texts: list[str] = []
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append(tag)
        self.attributes += [(name, value or "") for name, value in attrs]

    def handle_data(self, data: str) -> None:
        self.texts.append(data)


def make_result(**overrides: Any) -> dict[str, Any]:
    metrics = RunMetrics()
    metrics.start(1.0)
    metrics.record_operation("send_payment", True, 4.5)
    metrics.aborted["lock_timeout"] = 3
    return {
        **metrics.report(1.05),
        "generators": generator_usage([Window(began_s=0.0, ended_s=1.0, processor_s=0.95, stalled_s=0.0)]),
        "conserved": True,
        "replicas_agree": False,
        "parameters": {"clients": 5, "preset": None, "replay": "</script><script>alert(1)"},
        "about": {"began": "2026-01-02T03:04:05+00:00", "commit": "abc123", "machine": {"cores": 2}},
        **overrides,
    }


def test_report_is_one_self_contained_file_with_all_results() -> None:
    result = make_result(sweep=[{"rate": 10.0, "throughput_tps": 9.5, "p50": 1.0, "p95": None, "p99": 3.0}])
    html = htmlfile.text(result, "a < b")
    page = ParsedPage(html)
    urls = [value for name, value in page.attributes if name in ("src", "href")]
    assert urls == [], "nothing is fetched"
    assert page.tags.count("script") == 4
    assert [value for name, value in page.attributes if name == "data-chart"] == [
        "sweep",
        "timeline",
        "distribution",
        "kinds",
    ]
    page_text = " ".join(page.texts)
    for expected_text in (
        "a < b",
        "send payment",
        "aborted: lock_timeout",
        "DIFFER",
        "abc123",
        "the bottleneck",
    ):
        assert expected_text in page_text, expected_text
    embedded_json = re.search(r'id="result">(.*?)</script>', html)
    assert embedded_json is not None
    assert json.loads(embedded_json.group(1)) == json.loads(json.dumps(result))


def test_report_omits_absent_sweep_and_incomplete_timeline_bin() -> None:
    """A sweep is a series of runs at rising rates."""
    html = htmlfile.text(make_result(), "plain", about={"commit": "told"})
    page = ParsedPage(html)
    assert ("data-chart", "sweep") not in page.attributes
    assert "told" in page.texts
    timeline = html[html.index("Operations per second</caption>") :]
    row_count = timeline[: timeline.index("</table>")].count("<tr>")
    assert row_count == 1 + 10, "a header row, and the ten complete 100 ms bins in 1.05 s"
