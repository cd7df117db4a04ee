"""Closes stale database connections, so that Django opens new ones.

With SQLite, a connection is stale if the database file has been replaced: it would keep writing to the old
file. With PostgreSQL, a connection is stale if the server has restarted.
"""

from __future__ import annotations

import os
import sqlite3
import threading
from typing import Any

from django.db import OperationalError, connection

_thread_state = threading.local()
"""Its attribute ``file_id`` is the device and inode of the file that the thread's connection has opened."""


def reconnect_if_stale() -> None:
    """Reconnect this thread if the database file has been replaced or the database server has restarted.

    Raises:
        OperationalError: the file is missing. This function does not create a new file, which would have no
            tables. The site creates one when it next starts.
    """
    database: Any = connection
    if database.vendor != "sqlite":
        # Django makes this call between requests. After it, the next query checks the connection first.
        database.close_if_unusable_or_obsolete()
        return
    if database.is_in_memory_db():
        return
    try:
        stat = os.stat(database.settings_dict["NAME"])
    except OSError as error:
        database.close()
        # Imitate the error of the driver, so that ``database_errors.describe_database_error`` finds the
        # remedy.
        cause = sqlite3.OperationalError(str(error))
        cause.sqlite_errorname = "SQLITE_CANTOPEN"
        raise OperationalError("the database's file is gone") from cause
    file_id = (stat.st_dev, stat.st_ino)
    opened_file_id = getattr(_thread_state, "file_id", file_id)
    if database.connection is not None and opened_file_id != file_id:
        database.close()
    _thread_state.file_id = file_id
