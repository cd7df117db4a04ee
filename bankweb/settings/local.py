"""Settings for a site on one machine, as ``make run`` starts it.

The site listens on the loopback interface, and keeps its tables in an SQLite file in the data folder.
"""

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
            # Writers wait for the lock at BEGIN, instead of failing halfway through a transaction.
            "transaction_mode": "IMMEDIATE",
            # synchronous=FULL, because a request's Idempotency-Key must be on disk before the site
            # submits the request's transactions to the bank.
            # Automatic checkpoints can damage the file; bankweb.wal makes safe ones.
            # Without temp_store, a statement that writes many rows would create a file for its journal.
            "init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; PRAGMA fullfsync=ON; "
            "PRAGMA cache_size=-4000; PRAGMA wal_autocheckpoint=0; PRAGMA temp_store=MEMORY",
        },
        "TEST": {"NAME": BANK_DATA / "test.sqlite3"},
    }
}
