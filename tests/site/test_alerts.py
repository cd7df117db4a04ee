"""The alert rules use what the site exports, and Prometheus fires them when it should."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from bankweb.orchestration.health import _BankCollector
from consensus import project
from tests.site.fakes import FakeWorker, Site, until

RULES_PATH = project.folder() / "config" / "alerts.yaml"
RULES = yaml.safe_load(RULES_PATH.read_text("utf-8"))["groups"][0]["rules"]
DAY_S = 24 * 3600
type Series = dict[str, str]
"""The values of each series, one a minute, in promtool's notation."""


async def test_alert_rules_use_only_exported_metrics_and_labels(site: Site) -> None:
    exported_metrics = {
        family.name + ("_total" if family.type == "counter" else "") for family in _BankCollector().collect()
    }
    assert len(RULES) == len({rule["alert"] for rule in RULES}) >= 6
    for rule in RULES:
        used_metrics = set(re.findall(r"bank_\w+", rule["expr"]))
        assert used_metrics and used_metrics <= exported_metrics, rule["alert"]
        used_labels = set(re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"]))
        assert used_labels <= {"node", "cluster", "instance"}


async def test_learners_are_exported_and_make_no_majority(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for node, expected_status in ((2, 200), (3, 503)):
        connections().nodes[node].status["role"] = "learner"
        assert (await site.get("/api/health/ready/")).status == expected_status
    metrics = (await site.get("/api/metrics/")).text
    assert re.findall(r'bank_node_learns{cluster="1",node="(.)"} 1', metrics) == ["2", "3"]


def report(site: str, nodes: str, *, lag: int = 0, gone: bool = False) -> Series:
    """What a site reports on a cluster, with a letter for each node: Leader, follower, learner or down (x).

    A site that is ``gone`` answers only the first two scrapes.
    """
    target = f'job="bank",instance="{site}"'
    series = {f"up{{{target}}}": "1 1 0x10" if gone else "1x10"}
    for node, letter in enumerate(nodes, 1):
        gauges = {"up": letter != "x", "leads": letter == "L", "learns": letter == "l"}
        for name, value in {**gauges, "lag": lag * (node == 3), "queue": lag * (node == 3)}.items():
            values = f"{value:d} {value:d} stale" if gone else f"{value:d}x10"
            series[f'bank_node_{name}{{{target},cluster="1",node="{node}"}}'] = values
    return series


AT_RISK = "ClusterOneFailureFromStopping"
EXPIRY = "bank_site_certificate_expiry_timestamp_seconds"
CASES: dict[str, tuple[Series, list[str]]] = {
    "healthy": (report("a", "Lff") | {'up{job="other"}': "0x10", EXPIRY: f"{31 * DAY_S}x10"}, []),
    "one of three down": (report("a", "Lfx"), [AT_RISK, "NodeDown"]),
    "four": (report("a", "Lfff"), []),
    "one of four down": (report("a", "Lffx"), [AT_RISK, "NodeDown"]),
    "one of five down": (report("a", "Lfffx"), ["NodeDown"]),
    "two of five down": (report("a", "Lffxx"), [AT_RISK, "NodeDown", "NodeDown"]),
    "a learner": (report("a", "Lfl"), [AT_RISK]),
    "no leader": (report("a", "fff"), ["ClusterWithoutLeader"]),
    "two sites": (report("a", "Lfx") | report("b", "Lfx"), [AT_RISK, "NodeDown"]),
    "one site cut off": (report("a", "Lff") | report("b", "xxx", lag=20_000), []),
    "one site gone": (report("a", "Lff") | report("b", "Lff", gone=True), ["SiteDown"]),
    "the only site gone": (report("a", "Lff", gone=True), ["SiteDown", "Unobserved"]),
    "never scraped": ({'up{job="bank"}': "0x10"}, ["Unobserved"]),
    "slow": (report("a", "Lff", lag=20_000) | report("b", "Lff", lag=20_000), ["NodeLags", "QueueGrows"]),
    "a small disk": (
        report("a", "Lff") | {'bank_node_history_gives_way{job="bank",cluster="1",node="2"}': "0 0 1x8"},
        ["HistoryGivesWay"],
    ),
    "unlogged": (report("a", "Lff") | {"bank_site_unlogged_actions_total": "0+1x10"}, ["ActionsNotLogged"]),
    "expiring": (report("a", "Lff") | {EXPIRY: f"{29 * DAY_S}x10"}, ["CertificateExpires"]),
}


@pytest.mark.deep
@pytest.mark.parametrize("case", CASES)
def test_prometheus_fires_exactly_these_alerts(tmp_path: Path, case: str) -> None:
    series, alerts = CASES[case]
    firing = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "9m",
        "exp_samples": [
            {"labels": f'{{alertname="Bank{name}"}}', "value": alerts.count(name)} for name in set(alerts)
        ],
    }
    input_series = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": input_series, "promql_expr_test": [firing]}
    path = tmp_path / "test.yaml"
    path.write_text(yaml.safe_dump({"rule_files": [str(RULES_PATH)], "tests": [test]}))
    result = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
