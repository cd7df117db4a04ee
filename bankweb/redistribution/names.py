"""Looks up the names that accounts got when a file of transfers was replayed on the live bank."""

from collections.abc import Mapping

from consensus.protocol.types import AccountId


def names() -> Mapping[AccountId, str]:
    """The name of each account that has one. This function does blocking I/O."""
    from bankweb.benchmarks.names import names as read_names  # its views would slow the site's start

    return read_names()
