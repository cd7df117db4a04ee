"""How ``bankweb.settings.scaleout`` turns environment variables into Django settings."""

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
            "postgresql://bank:a+b#c@One:5433,two:5434/site#1?sslrootcert=/etc/c++/#1.pem",
            {
                "NAME": "site#1",
                "USER": "bank",
                "PASSWORD": "a+b#c",
                "HOST": "One,two",
                "PORT": "5433,5434",
                "OPTIONS": {"sslrootcert": "/etc/c++/#1.pem"},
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
def test_every_part_of_a_database_url_reaches_the_settings(url: str, expected: dict[str, Any]) -> None:
    assert database(url) == {"ENGINE": "django.db.backends.postgresql", **expected}


@pytest.mark.parametrize(
    "url",
    [
        "",
        "mysql://a/b",
        "postgresql://db.example",
        "postgresql://a:b@c:port/site",
        "postgresql://a/site?sslmode",
        "postgresql://a/site?sslmod=require",
        "postgresql://bank:s3cret%zz@a/site",
        "postgresql://bank:s3cret%ff@a/site",
        "postgresql://bank:s3cret@[::1/site",
        "postgresql://bank:s3cret/x@a/site",
    ],
)
def test_invalid_database_url_is_refused_with_an_example(url: str) -> None:
    with pytest.raises(ValueError, match="must be postgresql://user:password@host:port/name") as refusal:
        database(url)
    assert "s3cret" not in str(refusal.value)


PRINT_SETTINGS_SCRIPT = """
import json
from bankweb.settings import scaleout as s
print(json.dumps([s.DATABASES["default"], s.CSRF_TRUSTED_ORIGINS, s.SILENCED_SYSTEM_CHECKS]))
"""


def load_settings_in_subprocess(data_folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PAXOS_BANK_DATA": str(data_folder), **variables}
    return subprocess.run(
        [sys.executable, "-c", PRINT_SETTINGS_SCRIPT],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.long
def test_settings_are_read_from_the_environment(tmp_path: Path) -> None:
    url = "postgresql://bank@db.example/site?sslmode=require"
    result = load_settings_in_subprocess(
        tmp_path, PAXOS_BANK_DATABASE=url, PAXOS_BANK_ORIGINS="https://a.example:8443, https://b.example/"
    )
    database_settings, origins, silenced_checks = json.loads(result.stdout)
    assert database_settings["OPTIONS"] == {"sslmode": "require", "connect_timeout": "5"}
    assert database_settings["CONN_HEALTH_CHECKS"] is True
    assert origins == ["https://a.example:8443", "https://b.example"]
    assert "security.W009" in silenced_checks  # Django's warning about a weak SECRET_KEY
    custom_key_result = load_settings_in_subprocess(
        tmp_path, PAXOS_BANK_DATABASE=url, PAXOS_BANK_DJANGO_SECRET="short"
    )
    _, _, silenced_checks = json.loads(custom_key_result.stdout)
    assert "security.W009" not in silenced_checks, "a key that the user supplies must be checked"
    bad_url_result = load_settings_in_subprocess(tmp_path, PAXOS_BANK_DATABASE="db.example")
    assert "PAXOS_BANK_DATABASE: must be postgresql://" in bad_url_result.stderr
