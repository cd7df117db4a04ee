"""The site migrates its database when it starts."""

from typing import Any

import pytest
from django.db import connection
from django.db.migrations.executor import MigrationExecutor
from django.db.migrations.recorder import MigrationRecorder

from bankweb.cli.management.commands.runsite import is_migrated, migrate


def test_a_migration_that_is_cut_off_before_it_is_recorded_runs_again(transactional_db: None) -> None:
    def interrupt(*_: Any) -> None:
        raise KeyboardInterrupt

    MigrationExecutor(connection).migrate([("ledger", "0013_spent_keys")])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MigrationRecorder, "record_applied", interrupt)
        with pytest.raises(KeyboardInterrupt):
            migrate()
    assert not is_migrated()
    migrate()
    assert is_migrated()
    assert connection.cursor().execute("PRAGMA foreign_keys").fetchone() == (1,)
