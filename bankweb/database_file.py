"""Detects stale database connections.

SQLite would keep writing to a file that has been replaced, and a PostgreSQL restart drops its connections.
"""

from __future__ import annotations

import os
import sqlite3
import threading
from typing import Any

from django.db import OperationalError, connection

_thread_state = threading.local()
"""``file_id``: the device and inode of the file that the thread's connection has opened."""


def follow() -> None:
    """Reconnect this thread if the database file has been replaced or the database server has restarted.

    Raises:
        OperationalError: the file is missing. It is not created here, because it would have no tables. The
            next start of the site creates it.
    """
    database: Any = connection
    if database.vendor != "sqlite":
        # Django does this between requests. It also makes the next query check the connection first.
        database.close_if_unusable_or_obsolete()
        return
    if database.is_in_memory_db():
        return
    try:
        stat = os.stat(database.settings_dict["NAME"])
    except OSError as error:
        database.close()
        # Imitate the error of the driver, so that ``database_errors.described`` finds the remedy.
        cause = sqlite3.OperationalError(str(error))
        cause.sqlite_errorname = "SQLITE_CANTOPEN"
        raise OperationalError("the database's file is gone") from cause
    file_id = (stat.st_dev, stat.st_ino)
    if database.connection is not None and getattr(_thread_state, "file_id", file_id) != file_id:
        database.close()
    _thread_state.file_id = file_id
