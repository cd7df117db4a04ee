"""What ``bankweb.settings.scaleout`` makes of its environment variables."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from bankweb.settings.database_url import database

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        (
            "postgresql://bank:p%40ss%2F@db.example:5433/site?sslmode=verify-full&sslrootcert=%2Fetc%2Fca.pem",
            {
                "NAME": "site",
                "USER": "bank",
                "PASSWORD": "p@ss/",
                "HOST": "db.example",
                "PORT": "5433",
                "OPTIONS": {"sslmode": "verify-full", "sslrootcert": "/etc/ca.pem"},
            },
        ),
        (
            "postgres://[::1]/site",
            {"NAME": "site", "USER": "", "PASSWORD": "", "HOST": "::1", "PORT": "", "OPTIONS": {}},
        ),
        (
            "postgresql:///site?host=/run/postgresql&user=bank&connect_timeout=3",
            {
                "NAME": "site",
                "USER": "bank",
                "PASSWORD": "",
                "HOST": "/run/postgresql",
                "PORT": "",
                "OPTIONS": {"connect_timeout": "3"},
            },
        ),
    ],
)
def test_a_database_url_reaches_the_driver_whole(url: str, expected: dict[str, Any]) -> None:
    assert database(url) == {"ENGINE": "django.db.backends.postgresql", **expected}


@pytest.mark.parametrize(
    "url",
    [
        "",
        "mysql://a/b",
        "postgresql://db.example",
        "postgresql://a:b@c:port/site",
        "postgresql://a/site?sslmode",
    ],
)
def test_another_text_is_refused_with_an_example(url: str) -> None:
    with pytest.raises(ValueError, match="must be postgresql://user:password@host:port/name"):
        database(url)


SHOWN = """
import json
from bankweb.settings import scaleout as s
print(json.dumps([s.DATABASES["default"], s.CSRF_TRUSTED_ORIGINS, s.SILENCED_SYSTEM_CHECKS]))
"""


def settings_of(folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PAXOS_BANK_DATA": str(folder), **variables}
    return subprocess.run(
        [sys.executable, "-c", SHOWN], cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )


@pytest.mark.long
def test_settings_from_the_environment(tmp_path: Path) -> None:
    url = "postgresql://bank@db.example/site?sslmode=require"
    done = settings_of(
        tmp_path, PAXOS_BANK_DATABASE=url, PAXOS_BANK_ORIGINS="https://a.example:8443, https://b.example"
    )
    found, origins, silenced = json.loads(done.stdout)
    assert found["OPTIONS"] == {"sslmode": "require", "connect_timeout": "5"}
    assert found["CONN_HEALTH_CHECKS"] is True
    assert origins == ["https://a.example:8443", "https://b.example"]
    assert "security.W009" in silenced
    own = settings_of(tmp_path, PAXOS_BANK_DATABASE=url, PAXOS_BANK_DJANGO_SECRET="short")
    assert "security.W009" not in json.loads(own.stdout)[2], "a key of one's own is checked"
    refused = settings_of(tmp_path, PAXOS_BANK_DATABASE="db.example")
    assert "PAXOS_BANK_DATABASE: must be postgresql://" in refused.stderr
