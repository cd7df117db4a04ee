"""The replicated bank as a pure function: no clock, no randomness, no I/O.

* ``replica/``: ``Replica.step``, which connects everything below.
* ``twophase/``, ``migration/``: the protocols between clusters.
* ``proposal_queue.py``, ``scheduler/``: where work waits at a leader, for a slot or for locks.
* ``paxos/``: the protocol within a cluster. Start here.
* ``context.py``, ``tracing.py``: what the parts share during a step.
* ``bank/``: the state machine.
* ``step_io.py``: the inputs and outputs of a step.

The ``__init__.py`` of each protocol is a guide to its code.
"""
