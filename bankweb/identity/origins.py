"""Recognises this site's own pages by their URL, also behind a proxy that changes the ``Host`` header."""

from urllib.parse import urlsplit

from django.conf import settings
from django.http.request import split_domain_port, validate_host
from django.utils.http import is_same_domain


def is_own(url: str, host_header: str) -> bool:
    """Whether ``url`` is on the requested host, or on an origin that Django's CSRF check trusts."""
    try:
        parts = urlsplit(url.lower())
    except ValueError:
        return False
    if parts.netloc == host_header.lower():
        host, _ = split_domain_port(parts.netloc)
        return bool(host) and validate_host(host, settings.ALLOWED_HOSTS)
    return any(
        parts.scheme == trusted.scheme and is_same_domain(parts.netloc, trusted.netloc.lstrip("*"))
        for trusted in map(urlsplit, settings.CSRF_TRUSTED_ORIGINS)
    )
