"""Decides at a leader which transactions run, wait for accounts, or abort. Its state is only in memory.

Safety depends on none of this, since every entry checks the locks when it is applied. Read in this order:

* ``requests.py``: the kinds of request for accounts.
* ``lock_table.py``: which transaction holds each account.
* ``scheduler.py``: how a request starts, and the four rules for waiting.
* ``lines.py``, ``ages.py``, ``notices.py``: its lock queues, clock, and messages.

The sandbox replaces those rules by simpler ones: ``simulation/wait_die.py``.
"""
