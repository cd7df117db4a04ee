"""Two-phase commit between clusters (Gray and Lamport, Consensus on Transaction Commit, 2006).

Each cluster acts as one process that does not fail, because it takes a step only by applying an entry of its
log. ``coordinator.py`` and ``participant.py`` are what the leaders do in between: messages and timers, all
volatile. What an entry does to accounts and locks is in ``bank/twophase.py``.

A transaction that commits::

    Coordinator.begin          CrossPrepare is proposed                 TxPrepare ->
    Participant.on_prepare     repeat a vote, or request the locks
    Scheduler.request          once its accounts are free: queue PartPrepare
    Participant.on_prepared    it is applied: locked                    <- TxVote
    Coordinator.on_prepared    CrossPrepare is applied: locked
    Coordinator.on_votes
    Coordinator._maybe_decide  all yes, or one no: queue Decide
    Coordinator.on_decided     it is applied: the commit point          TxDecision ->
    Participant.on_decision    queue PartDecide
    Participant.on_decided     it is applied: unlocked                  <- TxAck
    Coordinator.on_acks        queue Finish, which forgets the decision

When it waits for a lock::

    Scheduler.flush            a prepare waits, or wounds a holder      <- TxWaits
    Coordinator.on_waits       wounded and waiting: queue a Decide that cancels the attempt

When something is lost::

    Coordinator.on_timer       send again; abort if votes are overdue
    Participant.on_timer       in doubt for too long                    <- TxResolve
    Coordinator.on_resolve     answer by the rule in verdict            TxDecision or TxPending ->
    Coordinator.adopt          a new leader carries on from the applied state
    Participant.adopt

docs/protocol/two-phase-commit.md states the rules. Who waits for a lock is up to ``scheduler/``.
"""
