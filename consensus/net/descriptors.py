"""The limit on file descriptors. Each connection and each open file needs one descriptor."""

import resource
from typing import Final

_MACOS_MAX: Final = 10_240
"""The highest limit on file descriptors that macOS allows, although it reports an infinite hard limit."""
_UNLIMITED: Final = 1 << 30


def raise_limit() -> int:
    """Raise the soft limit of this process to the hard limit. Call it when the process starts.

    Programs often start with a soft limit of only 1,024. Child processes inherit the raised limit.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    for new_limit in (hard_limit, _MACOS_MAX):
        if new_limit != resource.RLIM_INFINITY and new_limit > limit():
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (new_limit, hard_limit))
            except OSError, ValueError:
                continue  # the kernel's maximum is lower: try the next value, or keep the present limit
    return limit()


def limit() -> int:
    soft_limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return _UNLIMITED if soft_limit == resource.RLIM_INFINITY else soft_limit
