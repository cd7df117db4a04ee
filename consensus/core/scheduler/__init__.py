"""Decides at a leader who gets an account next, who waits, and who gives up. All of it is volatile.

Safety depends on none of this, since every entry checks the locks when it is applied. Read in this order:

* ``requests.py``: who asks for accounts.
* ``lock_table.py``: who holds an account.
* ``base.py``: how a request starts, and what a policy for waiting must provide.
* ``wound_wait.py``: the bank's policy, in four rules.
* ``lines.py``, ``ages.py``, ``notices.py``: its waiters, its clock, and what it tells other clusters.

The sandbox has a simpler policy over the same lock table: ``simulation/wait_die.py``.
"""
