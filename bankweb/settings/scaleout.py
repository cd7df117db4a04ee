"""Settings for a site that runs behind a TLS proxy and keeps its tables in PostgreSQL.

They read this environment variable, in addition to those of :mod:`bankweb.settings.base`.

``PAXOS_BANK_DATABASE``
    URL of the database, such as ``postgresql://user:password@host:port/name?sslmode=verify-full``.
    The query may contain any parameter of libpq.
"""

import os

from django.core.exceptions import ImproperlyConfigured

from bankweb.settings.base import *  # noqa: F403
from bankweb.settings.base import BANK_AMBIENT as _BASE_AMBIENT
from bankweb.settings.base import BASE_DIR
from bankweb.settings.database_url import database

try:
    _database_settings = database(os.environ.get("PAXOS_BANK_DATABASE", ""))
except ValueError as error:
    raise ImproperlyConfigured(f"PAXOS_BANK_DATABASE: {error}") from None
_database_settings["OPTIONS"].setdefault("connect_timeout", "5")

DATABASES = {
    "default": {
        **_database_settings,
        # Three threads of the site use the database, each with one connection. A connection is checked
        # before use, since the server may have been restarted.
        "CONN_MAX_AGE": 60,
        "CONN_HEALTH_CHECKS": True,
    }
}

# Background ("ambient") transfers are off by default here. The value "fresh", with which the command
# runbank would turn them on, is ignored.
BANK_AMBIENT = "" if _BASE_AMBIENT == "fresh" else _BASE_AMBIENT

SESSION_ENGINE = "django.contrib.sessions.backends.db"
SESSION_COOKIE_SECURE = True
CSRF_COOKIE_SECURE = True
SECURE_HSTS_SECONDS = 365 * 24 * 3600
# Only for proxies that serve static files themselves: collectstatic puts them here.
STATIC_ROOT = BASE_DIR / "staticfiles"

CHECK_DEPLOYMENT = True
SILENCED_SYSTEM_CHECKS = [
    "security.W001",  # bankweb.middleware.SecureHeaders sets the headers of Django's SecurityMiddleware
    "security.W002",  # SecureHeaders also sets X-Frame-Options
    "security.W003",  # bankweb.middleware.Csrf does the work of Django's CsrfViewMiddleware
]
if not os.environ.get("PAXOS_BANK_DJANGO_SECRET"):
    # The generated SECRET_KEY is shorter than W009 demands, but its 43 characters hold 256 random bits.
    SILENCED_SYSTEM_CHECKS.append("security.W009")
