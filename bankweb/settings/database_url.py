"""Parses the URL of the site's database, in the format that ``psql`` accepts."""

import re
from typing import Any, Final

URL_FORMAT: Final = "postgresql://user:password@host:port/name?sslmode=verify-full"
_DJANGO_KEYS: Final = {
    "host": "HOST",
    "port": "PORT",
    "user": "USER",
    "password": "PASSWORD",
    "dbname": "NAME",
}
"""The libpq parameters that have their own key in Django's settings. The others go into ``OPTIONS``."""


def database(url: str) -> dict[str, Any]:
    """The entry of Django's ``DATABASES`` for ``url``.

    libpq parses the URL. Its rules are not those of the web: ``+`` and ``#`` stand for themselves, and there
    may be several hosts.

    Raises:
        ValueError: ``url`` is not a valid PostgreSQL URL, or psycopg is missing.
    """
    if not url.startswith(("postgres://", "postgresql://")):
        raise ValueError(f"must be {URL_FORMAT}")
    try:
        from psycopg import ProgrammingError
        from psycopg.conninfo import conninfo_to_dict
    except ImportError as error:
        raise ValueError(f"needs the extra scaleout: pip install '.[scaleout]' ({error})") from error
    try:
        options = conninfo_to_dict(url)
    except (ProgrammingError, UnicodeError) as error:
        # libpq quotes the offending text, which may hold the password. Only a parameter's name is safe.
        reason = re.sub(r'(?<!parameter: )"(?s:.*)"', "…", str(error).strip())
        raise ValueError(f"{reason}; must be {URL_FORMAT}") from None
    entry = {key: str(options.pop(name, "")) for name, key in _DJANGO_KEYS.items()}
    if not re.fullmatch(r"[0-9,]*", entry["PORT"]):
        raise ValueError(f"the port is not a number; must be {URL_FORMAT}")
    if not entry["NAME"]:
        raise ValueError(f"names no database; must be {URL_FORMAT}")
    return {"ENGINE": "django.db.backends.postgresql", **entry, "OPTIONS": options}
