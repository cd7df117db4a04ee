"""Starts a real bank with its Django site, and Chromium, for browser tests and screenshots."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from playwright.sync_api import Browser, sync_playwright

from consensus.protocol.topology import Timings
from consensus.protocol.topology_file import dump, generate, with_ports
from consensus.supervisor import ports
from consensus.supervisor.served_bank import clean_environment, runbank
from tests.programs import NO_BROWSER, find_browser

ROOT = Path(__file__).resolve().parents[2]
PREFIX = urlsplit(os.environ.get("BROWSER_TEST_URL", "")).path.rstrip("/")
"""If the shared site is given and has a prefix, the banks that tests start have it too."""
CHROMIUM_SCRIPT = Path(__file__).parent / "chromium.sh"
CHROMIUM_FLAGS = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # Tabs share one renderer process, because starting a renderer takes a third of the time of a page load.
    "--process-per-site",
    "--renderer-process-limit=1",
    "--disable-site-isolation-trials",
]


LONG_TIMEOUTS = Timings(
    heartbeat_ms=100,
    election_min_ms=400,
    election_max_ms=800,
    resend_ms=200,
    lock_wait_ms=400,
    twopc_ms=2_000,
    client_deadline_ms=20_000,
)
"""Timings for a bank that shares its machine with browsers.

With these timeouts, a node that is only waiting for a CPU core is not mistaken for a dead one.
"""


def write_long_timeout_config(path: Path, accounts: int = 9_000, balance: int = 10) -> tuple[str, str]:
    """Write a topology with ``LONG_TIMEOUTS`` to ``path``, and return the runbank options that load it."""
    topology = with_ports(generate(accounts=accounts, balance=balance), ports.free_ports(9))
    path.write_text(dump(msgspec.structs.replace(topology, timings=LONG_TIMEOUTS)), encoding="utf-8")
    return "--config", str(path)


@contextlib.contextmanager
def running_bank(folder: Path, *options: str) -> Iterator[str]:
    """Run ``manage.py runbank`` and yield the site's URL, which includes the sign-in token.

    Ambient traffic (the bank's background transfers) is off unless ``options`` includes ``--ambient``.
    """
    ambient = [] if "--ambient" in options else ["--no-ambient"]
    environment = clean_environment() | {"PAXOS_BANK_PREFIX": PREFIX}
    with runbank(folder, *ambient, *options, environment=environment) as (url, _):
        yield url


@contextlib.contextmanager
def chromium(*extra_flags: str) -> Iterator[Browser]:
    """Launch Chromium, headless and with its background network traffic disabled."""
    program = find_browser()
    if program is None:
        raise FileNotFoundError(NO_BROWSER)
    environment: dict[str, str | float | bool] = {**os.environ, "CHROMIUM": program}
    flags = [*CHROMIUM_FLAGS, *extra_flags, *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM_SCRIPT, args=flags, env=environment)
        try:
            yield browser
        finally:
            browser.close()
