"""The history of all commits, as nodes and clients exchange it. docs/protocol/history.md has the rules.

A commit travels through these modules::

    node/notes.py             notes it while its slot is applied, in the cluster that decides it
    history/blocks.py         packs the commits of some consecutive slots into a block
    node/history.py           keeps the newest blocks in memory, and answers queries
    storage/history.py        writes them to files before each checkpoint, and drops the oldest
    node/history_filling.py   fetches the blocks that a node lacks from its peers
    client/history.py         asks the replicas of one cluster
    client/account_changes.py finds an account's versions in all clusters
    client/statement.py       makes a page of them, with its gaps
    client/history_export.py  merges all clusters into one table
"""
