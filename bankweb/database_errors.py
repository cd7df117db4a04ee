"""Describes errors of the site's database and their remedies, in texts that any visitor may read.

The driver's own messages contain hosts, ports and user names, so only the log and signed-in users get them.
Each text below completes a sentence such as "The site's database failed: ...", so "it" means the database.
"""

from typing import Any, Final

_FULL: Final = "its disk is full; free some space there, and it will resume by itself"
_LOCKED: Final = "another process holds it locked; it will resume when the lock is released"
_READ_ONLY: Final = "it is read-only; let the site's user write to its file and folder"
_ADD_KEYS: Final = (
    "run `paxos-bank restore FILE --only-keys` with the newest backup; users and tokens must be made anew"
)
_DAMAGED: Final = (
    "its file is damaged; stop the site, move site.sqlite3 with its -wal and -shm files out of the data "
    f"folder, start the site, and {_ADD_KEYS}"
)
_GONE: Final = f"its file site.sqlite3 is gone; put it back, or else restart the site and {_ADD_KEYS}"
_TEXT_BY_SQLITE_CODE: Final = {
    "SQLITE_FULL": _FULL,
    "SQLITE_BUSY": _LOCKED,
    "SQLITE_LOCKED": _LOCKED,
    "SQLITE_READONLY": _READ_ONLY,
    "SQLITE_PERM": _READ_ONLY,
    "SQLITE_CANTOPEN": "its file cannot be opened; check that its folder exists and is writable",
    "SQLITE_CORRUPT": _DAMAGED,
    "SQLITE_NOTADB": _DAMAGED,
    "SQLITE_IOERR": "its device reports an input/output error; check the disk",
}
"""Texts by SQLite's primary result code. The suffix of an extended code is ignored."""
_TEXT_BY_SQLSTATE: Final = {
    "53100": _FULL,
    "53300": "it has no connection left for the site; close other connections or raise its limit",
    "28": "it refuses the site's user or password; compare PAXOS_BANK_DATABASE with the server's accounts",
    "25006": "it accepts only reads; the site needs the primary",
    "55P03": _LOCKED,
}
"""Texts by PostgreSQL's SQLSTATE, or by its class (the first two characters)."""
_UNREACHABLE: Final = "it cannot be reached; start it, or wait until the network is back"
_UNKNOWN_REASON: Final = "the site's log says why"


def describe_database_error(error: BaseException) -> str:
    """The reason for a failure and its remedy, as a clause in which "it" is the database.

    The driver's error is at the end of the ``__cause__`` chain of ``error``.
    """
    driver_error: Any = error
    while driver_error.__cause__ is not None:
        driver_error = driver_error.__cause__
    if isinstance(driver_error, FileNotFoundError):
        return _GONE
    sqlite_code = getattr(driver_error, "sqlite_errorname", None)
    if sqlite_code:
        primary_code = "_".join(sqlite_code.split("_")[:2])  # SQLITE_IOERR_WRITE becomes SQLITE_IOERR
        return _TEXT_BY_SQLITE_CODE.get(primary_code, _UNKNOWN_REASON)
    sqlstate = getattr(driver_error, "sqlstate", None)
    if sqlstate:
        error_class = sqlstate[:2]
        return _TEXT_BY_SQLSTATE.get(sqlstate) or _TEXT_BY_SQLSTATE.get(error_class, _UNKNOWN_REASON)
    # An OperationalError without a code means that no server has answered.
    return _UNREACHABLE if type(driver_error).__name__ == "OperationalError" else _UNKNOWN_REASON
