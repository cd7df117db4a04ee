"""Verifies everything in a backup that needs no bank. A restore does this before it changes anything."""

from typing import NamedTuple

from consensus.backups import backup_file, backup_history, site_books
from consensus.backups.backup_archive import Archive
from consensus.backups.backup_file import Contents, TornError


class Checked(NamedTuple):
    contents: Contents
    faults: list[str]
    """Why the backup is torn; empty if it holds a whole bank."""
    inventories: backup_history.Inventories
    """Each cluster's history; empty if the backup has none, or if it is left out."""
    keys: site_books.Tally | None


def check(archive: Archive, *, force: bool = False, history: bool = True) -> Checked:
    """Raises BackupError if the backup is damaged, or if it is torn and ``force`` is not set."""
    contents = backup_file.contents_of(archive)
    if (faults := contents.faults()) and not force:
        raise TornError(f"{archive.name} is torn: {'; '.join(faults)}. To restore it as it is, add --force")
    backup_history.verify_all_else(archive)
    keys = site_books.verify(archive)
    with_history = history and not faults  # it would not add up to the balances of a torn backup
    return Checked(contents, faults, backup_history.inventories_in(archive) if with_history else {}, keys)
