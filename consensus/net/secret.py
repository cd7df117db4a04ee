"""Finds the cluster secret, the password that a bank's nodes, clients and Django site share."""

import os
from pathlib import Path
from typing import Final

SECRET_VARIABLE: Final = "PAXOS_BANK_SECRET"
SECRET_FILE: Final = "secret"
"""Name of the secret file next to the topology file. The environment variable takes precedence."""


class SecretMissingError(Exception):
    """There is no secret; the message says where one is expected."""


def shared_secret(topology: Path) -> str:
    """The secret of the bank whose topology file is ``topology``.

    Raises:
        SecretMissingError: no secret is configured, or the secret file cannot be read.
    """
    environment_secret = os.environ.get(SECRET_VARIABLE, "")
    if environment_secret:
        return environment_secret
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
