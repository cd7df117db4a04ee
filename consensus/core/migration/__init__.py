"""Migration: a batch of accounts moves from one cluster to another, and never has two owners.

As in two-phase commit, a cluster takes a step only by applying an entry of its log. ``source.py`` and
``destination.py`` are what the leaders do in between. What an entry does to the accounts is in
``bank/migration_rules.py``.

A batch that moves::

    Source.request                 queue MovePrepare
    Source.on_batch_started        it is applied: the accounts stand still
    Source._send                                                      MoveReserve, MoveInstall ->
    Destination.on_reserve         queue the entries of the same names
    Destination.on_install
    Destination.on_batch_progress  they are applied: a copy is stored <- MoveReply
    Source.on_reply                all is installed: queue MoveFlip
    Source.on_batch_ended          it is applied: the commit point    MoveFlip ->
    Destination.on_flip            queue MoveActivate; once applied   <- MoveActivate
    Source.on_activate             queue MoveFinish, which forgets the batch

When something is lost::

    Source.on_timer                send again, or queue MoveRollback  MoveRollback ->
    Destination.on_rollback        queue MoveDrop
    Destination.on_timer           no decision for too long           <- MoveResolve
    Source.on_resolve
    Source.adopt                   a new leader carries on from the applied state
    Destination.adopt

A cluster retires by a last batch (``Source.retire``, ``bank/last_batch.py``). From then on, ``stand_in.py``
answers in its place.

docs/protocol/migration.md and docs/protocol/retiring.md state the rules. ``times.py`` only observes.
"""
