"""Settings for one machine: loopback, and SQLite in the data folder. ``make run`` uses them."""

from __future__ import annotations

from bankweb.settings.base import *  # noqa: F403
from bankweb.settings.base import BANK_DATA

SESSION_ENGINE = "django.contrib.sessions.backends.db"

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": BANK_DATA / "site.sqlite3",
        "CONN_MAX_AGE": None,
        "OPTIONS": {
            "timeout": 10,
            # Writers queue for the lock at BEGIN instead of failing in the middle.
            "transaction_mode": "IMMEDIATE",
            # FULL, because an Idempotency-Key must be on disk before its transactions are submitted.
            # Checkpoint every 150 pages: at the default of 1,000, a checkpoint delayed a request by 200 ms.
            "init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; PRAGMA fullfsync=ON; "
            "PRAGMA cache_size=-4000; PRAGMA wal_autocheckpoint=150",
        },
        "TEST": {"NAME": BANK_DATA / "test.sqlite3"},
    }
}
