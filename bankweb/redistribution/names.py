"""The names that replays gave to the live bank's accounts."""

from collections.abc import Mapping

from consensus.protocol.types import AccountId


def names() -> Mapping[AccountId, str]:
    """The name of each account that has one. This function does blocking I/O."""
    from bankweb.benchmarks.names import names as read_names  # its views would slow the site's start

    return read_names()
