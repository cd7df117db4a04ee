"""The Prometheus alert rules use only metrics that the site exports, and only labels of those metrics."""

from __future__ import annotations

import re

import yaml

from bankweb.orchestration.health import _BankCollector
from consensus import project
from tests.site.fakes import Site

PROMQL_KEYWORDS = {"sum", "count", "by", "increase"}


async def test_alert_rules_use_only_exported_metrics_and_labels(site: Site) -> None:
    exported_metrics = {
        family.name + ("_total" if family.type == "counter" else "") for family in _BankCollector().collect()
    }
    alerts_file = project.folder() / "config" / "alerts.yaml"
    rules = yaml.safe_load(alerts_file.read_text("utf-8"))["groups"][0]["rules"]
    assert len(rules) == len({rule["alert"] for rule in rules}) >= 6
    for rule in rules:
        expression = re.sub(r"\[.*?\]", "", rule["expr"])  # without time ranges such as [5m]
        used_metrics = set(re.findall(r"[a-z_]{3,}", expression)) - PROMQL_KEYWORDS - {"cluster"}
        assert used_metrics and used_metrics <= exported_metrics, rule["alert"]
        assert set(re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"])) <= {"node", "cluster"}
