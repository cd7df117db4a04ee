"""Plans for the traffic to come, from the epochs that have passed. It is pure, seeded, and needs only NumPy.

Start reading at ``planner.py``. ``forecast.py`` turns past epochs into the traffic to expect, ``search.py``
places the accounts for it, and ``newcomers.py`` places those that nobody has seen yet. As in the partitioner,
accounts are *vertices* and clusters are *blocks*, both numbered from 0.
"""
