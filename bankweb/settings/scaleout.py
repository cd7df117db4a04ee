"""Settings for a site behind a proxy with TLS, with its tables in PostgreSQL.

``PAXOS_BANK_DATABASE``
    ``postgresql://user:password@host:port/name?sslmode=verify-full``, with any parameter of libpq.
``PAXOS_BANK_ORIGINS``
    origins that forms may come from, such as ``https://bank.example:8443``, separated by commas; needed only
    if the proxy does not pass on the ``Host`` header unchanged.
"""

from __future__ import annotations

import os

from django.core.exceptions import ImproperlyConfigured

from bankweb.settings.base import *  # noqa: F403
from bankweb.settings.base import BANK_AMBIENT as _AMBIENT
from bankweb.settings.base import BASE_DIR
from bankweb.settings.database_url import database

try:
    _database = database(os.environ.get("PAXOS_BANK_DATABASE", ""))
except ValueError as error:
    raise ImproperlyConfigured(f"PAXOS_BANK_DATABASE: {error}") from None

DATABASES = {
    "default": {
        **_database,
        # Three threads of the site use the database, each with one connection. They check it before use,
        # since the server may have been restarted.
        "CONN_MAX_AGE": 60,
        "CONN_HEALTH_CHECKS": True,
    }
}
_database["OPTIONS"].setdefault("connect_timeout", "5")

# Background (ambient) traffic is off by default, even under runbank, which sets "fresh".
BANK_AMBIENT = "" if _AMBIENT == "fresh" else _AMBIENT

SESSION_ENGINE = "django.contrib.sessions.backends.db"
SESSION_COOKIE_SECURE = True
CSRF_COOKIE_SECURE = True
CSRF_TRUSTED_ORIGINS = [
    origin.strip() for origin in os.environ.get("PAXOS_BANK_ORIGINS", "").split(",") if origin.strip()
]
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
SECURE_HSTS_SECONDS = 365 * 24 * 3600
# Only for proxies that serve static files themselves: collectstatic puts them here.
STATIC_ROOT = BASE_DIR / "staticfiles"

CHECK_DEPLOYMENT = True
SILENCED_SYSTEM_CHECKS = [
    "security.W001",  # bankweb.middleware.SecureHeaders sets what Django's SecurityMiddleware would
    "security.W002",  # and X-Frame-Options
    "security.W003",  # bankweb.middleware.Csrf is Django's CsrfViewMiddleware
]
if not os.environ.get("PAXOS_BANK_DJANGO_SECRET"):
    # The generated key is shorter than this check demands, but its 43 characters hold 256 random bits.
    SILENCED_SYSTEM_CHECKS.append("security.W009")
