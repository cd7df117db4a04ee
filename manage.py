#!/usr/bin/env python
"""Django's command line for the bank."""

import sys


def main() -> None:
    if sys.version_info < (3, 14):  # an older one would fail with a syntax error
        raise SystemExit("Paxos Bank needs Python 3.14 or later; run `make setup`, then use .venv/bin/python")
    from bankweb.program import execute, refuse_windows

    refuse_windows()
    try:
        import django  # noqa: F401
    except ImportError as error:
        raise SystemExit(
            f"Django cannot be imported ({error}); run `make setup`, then use .venv/bin/python"
        ) from error
    execute(sys.argv)


if __name__ == "__main__":
    main()
