"""Decides at a leader which transactions run, wait for accounts, or abort. Its state is only in memory.

Safety depends on none of this, since every entry checks the locks when it is applied. Read in this order:

* ``requests.py``: the kinds of request for accounts.
* ``lock_table.py``: which transaction holds each account.
* ``base.py``: how a request starts, and what a policy for waiting must provide.
* ``wound_wait.py``: the bank's policy, in four rules.
* ``lines.py``, ``ages.py``, ``notices.py``: that policy's lock queues, clock, and messages.

The sandbox has a simpler policy over the same lock table: ``simulation/wait_die.py``.
"""
