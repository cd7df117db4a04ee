"""Setup for all tests: a temporary data folder, and Django settings that use it.

The site's settings read ``PAXOS_BANK_DATA`` when they are loaded. This file sets that variable first, so that
no test touches the bank in ``var/``. Each pytest-xdist worker gets a separate folder.
"""

import gc
import os
import shutil
import signal
import tempfile
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.short_run import is_short, may_have_short_tests

# `make test` is deterministic: Hypothesis draws the same examples each time, and has no time limits.
settings.register_profile(
    "repeatable", deadline=None, derandomize=True, database=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("repeatable")

# With the default thresholds, the garbage collector takes a tenth of the tests' processor time.
gc.set_threshold(50_000, 20, 50)

# A shell's background job ignores SIGINT, and so would the programs to which tests send it.
signal.signal(signal.SIGINT, signal.default_int_handler)

for _name in [name for name in os.environ if name.startswith("PAXOS_BANK_")]:
    del os.environ[_name]
_DATA_FOLDER = Path(tempfile.mkdtemp(prefix="paxos-bank-tests-"))
os.environ["PAXOS_BANK_DATA"] = str(_DATA_FOLDER)
os.environ["DJANGO_SETTINGS_MODULE"] = "bankweb.settings.local"


def pytest_configure(config: pytest.Config) -> None:
    """Load the Django settings, which pytest-django then uses to set up Django."""
    from django.conf import settings as django_settings  # needs the environment variables above

    assert _DATA_FOLDER.resolve() == django_settings.BANK_DATA
    # A pytest-xdist worker would inherit this variable, and would then load the settings too early.
    del os.environ["DJANGO_SETTINGS_MODULE"]


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """``make test`` need not import the files of which it runs nothing."""
    is_spared = config.option.markexpr.endswith("and short") and collection_path.match("test_*.py")
    if is_spared and not may_have_short_tests(collection_path.relative_to(config.rootpath).as_posix()):
        return True
    return None


def pytest_itemcollected(item: pytest.Item) -> None:
    marks = [mark.name for mark in item.iter_markers()]
    # The folders "process" and "browser" give their names to their tests as marks, but only after this hook.
    folder = item.nodeid.removeprefix("tests/").partition("/")[0]
    if is_short(item.nodeid, [*marks, folder]):
        item.add_marker(pytest.mark.short)


@pytest.fixture(scope="module", autouse=True)
def _freeze_survivors() -> None:
    """Exclude what earlier files have loaded or cached from garbage collection, since it stays to the end."""
    gc.collect()
    gc.freeze()


def pytest_runtest_logfinish() -> None:
    """Reset SIGTERM after each test, because a closed uvloop loop leaves a handler that ignores it."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


def pytest_unconfigure(config: pytest.Config) -> None:
    shutil.rmtree(_DATA_FOLDER, ignore_errors=True)
