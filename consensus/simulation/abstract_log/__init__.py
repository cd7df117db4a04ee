"""Exhaustive search of two-phase commit and migration, with the real code above Paxos (ADR 71).

A cluster is one leader and a log to which it appends. A deposed leader may go on answering for ever, from any
state that its cluster has been in. Every message stays deliverable for ever. Read the modules in this order:

* ``scopes``: what the client and the operator ask for, and the bounds of each search.
* ``leader``: a real replica whose Paxos is replaced by a list, and which can return to any earlier state.
* ``world``: the states of the whole bank, and the steps between them.
* ``checks``: what must hold in each state.
* ``search``: visits the states, and shortens the path to a violation.
* ``story``: tells that path in words.
* ``waiting``: a search of its own over the same leaders, for deadlocks and starved waiters.
"""
