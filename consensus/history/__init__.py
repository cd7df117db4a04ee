"""The history of all commits, as nodes and clients exchange it. docs/protocol/history.md has the rules.

A commit travels through these modules::

    node/notes.py               notes it while its slot is applied, in the cluster that decides it
    history/blocks.py           packs the commits of some consecutive slots into a block
    history/times.py            says between which times a gap lies
    node/history.py             keeps the newest blocks in memory, and answers queries
    storage/history.py          writes them to files before each checkpoint, and drops the oldest
    storage/history_file.py     packs and searches one file
    storage/history_room.py     says how much of the disk they may take
    node/history_filling.py     fetches the blocks that a node lacks from its peers
    node/inheritance.py         copies the history of a retired cluster, and answers for it
    client/history.py           asks the replicas of one cluster
    client/statements/account_changes.py   finds an account's versions in all clusters
    client/statements/statement_period.py  finds those of a period
    client/statements/statement_call.py    makes a page of them, with its gaps
    client/exports/history_reading.py   reads all clusters from a position on
    client/exports/history_export.py    merges them into one table
    client/exports/history_page.py      makes a page of them, for a program that follows the bank
    supervisor/position_file.py remembers how far exports have read

A backup takes it further::

    backups/backup_history.py    copies the blocks into a backup, and uploads them for a restore
    history/parcels.py           is the form in which they travel
    node/restored_history.py     stores them for the incarnation that the restore begins
"""
