"""Checks whether PostgreSQL and etcd are installed, so that the bank can be compared with them."""

import importlib.util
import shutil
from pathlib import Path
from typing import Final

from consensus.benchmark.engines import ETCD, PAXOS, POSTGRES, TITLES

CLIENT_PACKAGES: Final = {
    POSTGRES: {"asyncpg": "asyncpg"},
    ETCD: {"grpc": "grpcio", "google.protobuf": "protobuf"},
}
"""For each engine, maps the modules that its client imports to the pip packages that provide them."""


class MissingError(Exception):
    """Something is not installed; the message is one sentence that says what to install."""


def postgres_bin_folder() -> Path:
    # Debian has one folder for each version. Use the newest, or else look on the PATH.
    candidates = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=_postgres_version)
    initdb = str(candidates[-1]) if candidates else shutil.which("initdb")
    if initdb is None:
        raise MissingError("PostgreSQL is not installed here; on Debian: apt-get install postgresql")
    return Path(initdb).parent


def _postgres_version(initdb: Path) -> list[int]:
    version_folder = initdb.parts[-3]
    return [int(part) for part in version_folder.split(".") if part.isdecimal()]


def etcd_path() -> str:
    path = shutil.which("etcd")
    if path is None:
        raise MissingError("etcd is not installed here; on Debian: apt-get install etcd-server")
    return path


def require(engine: str) -> None:
    if engine == PAXOS:
        return
    missing_packages = [
        package for module, package in CLIENT_PACKAGES[engine].items() if not _is_importable(module)
    ]
    if missing_packages:
        raise MissingError(
            f"the Python client of {TITLES[engine]} is not installed here: "
            f"pip install {' '.join(missing_packages)}"
        )
    find_server = {POSTGRES: postgres_bin_folder, ETCD: etcd_path}[engine]
    find_server()


def _is_importable(module: str) -> bool:
    try:
        return importlib.util.find_spec(module) is not None
    except ModuleNotFoundError:  # the parent package is missing
        return False


def missing_engines() -> dict[str, str]:
    messages = {}
    for engine in (POSTGRES, ETCD):
        try:
            require(engine)
        except MissingError as error:
            messages[engine] = str(error)
    return messages
