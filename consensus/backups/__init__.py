"""Backs up a running bank into one file, and restores it.

Start at ``backup.save`` and ``restoring.restore``, which tell their steps in order. The other modules are::

    backup_archive.py  the ZIP archive, which gets its name only when it is whole
    backup_file.py     the clusters' states in it, and the proof that they are a whole bank
    backup_history.py  the history of transfers in it
    site_books.py      the site's keys, references and paid files in it, as ``chunks.py`` defines them
    checking.py        verifies all of these, without a bank
    folding.py         adapts the states to a bank that has other clusters
    given_ids.py       keeps the ids of the accounts that were opened after the backup
    progress.py        reports progress every few seconds
"""
