"""The secret that nodes, sites and clients of a bank share."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

SECRET_VARIABLE: Final = "PAXOS_BANK_SECRET"
SECRET_FILE: Final = "secret"
"""Name of the secret file next to the topology file; used unless the environment variable is set."""


class SecretMissingError(Exception):
    """There is no secret; the text says where one is expected."""


def shared_secret(topology: Path) -> str:
    """The secret of the bank whose topology file is ``topology``.

    Raises:
        SecretMissingError: there is none, or it cannot be read.
    """
    from_environment = os.environ.get(SECRET_VARIABLE, "")
    if from_environment:
        return from_environment
    path = topology.absolute().parent / SECRET_FILE
    try:
        secret = path.read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        secret = ""
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not a text file"
        raise SecretMissingError(f"{path} cannot be read: {reason}") from error
    if not secret:
        raise SecretMissingError(
            f"the environment variable {SECRET_VARIABLE} (the cluster secret) is not set, "
            f"and there is no {path}"
        )
    return secret
