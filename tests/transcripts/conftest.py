"""The option ``--rewrite-transcripts`` replaces the expected output in each transcript with the actual one.

Review the changes with ``git diff`` afterwards.

Pytest accepts the option only if this folder is named on the command line. In other runs, such as a run of
all tests, set the environment variable REWRITE_TRANSCRIPTS=1 instead.
"""

import os

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite-transcripts", action="store_true", help="rewrite the expected output of tests/transcripts"
    )


@pytest.fixture
def rewrite(request: pytest.FixtureRequest) -> bool:
    option = request.config.getoption("--rewrite-transcripts", default=False)
    return bool(option) or os.environ.get("REWRITE_TRANSCRIPTS") == "1"
