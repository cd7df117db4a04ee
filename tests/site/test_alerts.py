"""The alert rules use figures that the site serves, and labels that these have."""

from __future__ import annotations

import re

import yaml

from bankweb.orchestration.health import _BankCollector
from consensus import project
from tests.site.fakes import Site

FUNCTIONS = {"sum", "count", "by", "increase"}


async def test_every_figure_of_the_alerts_exists(site: Site) -> None:
    served = {
        family.name + ("_total" if family.type == "counter" else "") for family in _BankCollector().collect()
    }
    rules = yaml.safe_load((project.folder() / "config" / "alerts.yaml").read_text("utf-8"))["groups"][0][
        "rules"
    ]
    assert len(rules) == len({rule["alert"] for rule in rules}) >= 6
    for rule in rules:
        used = set(re.findall(r"[a-z_]{3,}", re.sub(r"\[.*?\]", "", rule["expr"]))) - FUNCTIONS - {"cluster"}
        assert used and used <= served, rule["alert"]
        assert set(re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"])) <= {"node", "cluster"}
