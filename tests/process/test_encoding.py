"""The site on a PostgreSQL server that was set up in the C locale, whose databases are in SQL_ASCII."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.benchmark.engines import POSTGRES
from consensus.benchmark.engines.missing import missing_engines, postgres_bin_folder
from consensus.supervisor import ports
from tests.process import scaleout
from tests.process.served import ROOT, WAIT_S, runbank


@pytest.mark.skipif(POSTGRES in missing_engines(), reason="PostgreSQL is not installed")
def test_the_site_starts_only_in_utf8_which_the_guide_asks_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    monkeypatch.setenv("LC_ALL", "C")
    with scaleout.postgres(ports.free_ports(1)[0]) as (_, url):
        monkeypatch.delenv("LC_ALL")
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        refusal = subprocess.run(
            [sys.executable, "manage.py", "runsite", "--port", "0"],
            cwd=ROOT,
            env={**os.environ, "PAXOS_BANK_DATA": str(tmp_path), "PAXOS_BANK_DATABASE": url},
            capture_output=True,
            text=True,
            check=False,
            timeout=WAIT_S,
        )
        assert refusal.returncode == 2, "status 2 tells runbank not to restart the site"
        assert "SQL_ASCII" in refusal.stderr and "--encoding=UTF8" in refusal.stderr

        [arguments] = re.findall(r"postgres createdb (.*)", scaleout.DEPLOY_GUIDE.read_text(encoding="utf-8"))
        createdb = [postgres_bin_folder() / "createdb", f"--maintenance-db={url}", *arguments.split()]
        subprocess.run(createdb, check=True)
        monkeypatch.setenv("PAXOS_BANK_DATABASE", url.replace("/postgres?", "/bank?"))
        with runbank(tmp_path / "bank", "--clusters", "1", "--nodes", "1", "--accounts", "9") as bank:
            order = {"sender": 1, "receiver": 2, "amount": 1, "reference": "ж" * 100}
            assert bank.rest("POST", "transactions/", order)[1]["outcome"] == "committed"
