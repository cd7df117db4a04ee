"""Parses the URL of the site's database, in the format that ``psql`` accepts."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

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

    Query parameters (``sslmode``, ``sslrootcert``, ``connect_timeout`` and so on) are passed to libpq, which
    refuses unknown ones. As in libpq, ``host`` may also be a query parameter that names the folder of a Unix
    socket.

    Raises:
        ValueError: ``url`` is not a valid PostgreSQL URL.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("postgres", "postgresql"):
        raise ValueError(f"must be {URL_FORMAT}")
    try:
        port = str(parts.port or "")
        query_params = parse_qsl(parts.query, keep_blank_values=True, strict_parsing=bool(parts.query))
    except ValueError as error:
        raise ValueError(f"{error}; must be {URL_FORMAT}") from None
    entry = {
        "NAME": unquote(parts.path.removeprefix("/")),
        "USER": unquote(parts.username or ""),
        "PASSWORD": unquote(parts.password or ""),
        "HOST": unquote(parts.hostname or ""),
        "PORT": port,
    }
    entry |= {_DJANGO_KEYS[name]: value for name, value in query_params if name in _DJANGO_KEYS}
    if not entry["NAME"]:
        raise ValueError(f"names no database; must be {URL_FORMAT}")
    options = {name: value for name, value in query_params if name not in _DJANGO_KEYS}
    return {"ENGINE": "django.db.backends.postgresql", **entry, "OPTIONS": options}
