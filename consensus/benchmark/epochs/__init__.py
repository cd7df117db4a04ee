"""Replays a file of transfers in equal parts (*epochs*), and redistributes the accounts between them.

An account as the file calls it is a *name*. Start reading at ``sorting.py``, which assigns each name to a
cluster, by a rule or with a partitioner. ``run.py`` computes the resulting figures, or has ``on_bank.py``
send the transfers to a real bank and measure them.
"""
