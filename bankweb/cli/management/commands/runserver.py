"""``manage.py runserver``: ``runbank`` with Django's arguments. The site cannot run under Django's server."""

import argparse
import os
import re
import socket
from typing import Any, Final

from django.core.management.base import CommandError, CommandParser

from bankweb.cli.management.commands import runbank

_ADDRESS: Final = re.compile(r"(?:(?P<host>\[[0-9a-fA-F:]+\]|[A-Za-z0-9.-]+):)?(?P<port>[0-9]{1,5})")
_REASON_BY_REFUSED_OPTION: Final = {
    "nothreading": "the site needs its threads",
    "nostatic": "the site always serves its static files",
    "insecure": "the site always serves its static files",
}


class Command(runbank.Command):
    help = "Start a bank and its site, as `make run` does. It never reloads: restart it after a change."
    name = "runserver"

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("address", nargs="?", metavar="[ADDRESS:]PORT", help="replaces --host and --port")
        parser.add_argument("--ipv6", "-6", action="store_true", help="listen on ::1 by default")
        for option in ("--noreload", "--skip-checks"):
            parser.add_argument(option, action="store_true", help="has no effect")
        for option in _REASON_BY_REFUSED_OPTION:
            parser.add_argument(f"--{option}", action="store_true", help=argparse.SUPPRESS)
        super().add_arguments(parser)
        parser.set_defaults(host=None, port=None)

    def handle(self, **options: Any) -> None:
        for option, reason in _REASON_BY_REFUSED_OPTION.items():
            if options[option]:
                raise CommandError(f"--{option} is not supported: {reason}", returncode=2)
        host, port = options["host"], options["port"]
        if options["address"] is not None:
            if (host, port) != (None, None):
                raise CommandError("give either [ADDRESS:]PORT, or --host and --port", returncode=2)
            host, port = _parse(options["address"])
        if host is None:
            host = "::1" if options["ipv6"] else "127.0.0.1"
        elif options["ipv6"] and ":" not in host:
            # The site must also answer to the name, which it no longer learns from its address.
            hosts = os.environ.get("PAXOS_BANK_HOSTS", "")
            os.environ["PAXOS_BANK_HOSTS"] = f"{hosts},{host}".lstrip(",")
            host = _ipv6_address_of(host)
        super().handle(**{**options, "host": host, "port": 8000 if port is None else port})


def _ipv6_address_of(name: str) -> str:
    if name == "localhost":  # many hosts files have only its IPv4 address
        return "::1"
    try:
        return str(socket.getaddrinfo(name, None, socket.AF_INET6)[0][4][0])
    except OSError, UnicodeError:
        raise CommandError(f"--ipv6: {name} is no IPv6 address, and has none", returncode=2) from None


def _parse(address: str) -> tuple[str | None, int]:
    match = _ADDRESS.fullmatch(address)
    if match is None:
        raise CommandError(f"{address!r} is not a port or ADDRESS:PORT, such as 127.0.0.1:8000", returncode=2)
    host = "0.0.0.0" if match["host"] == "0" else match["host"]  # Django's abbreviation
    return host and host.strip("[]"), int(match["port"])
