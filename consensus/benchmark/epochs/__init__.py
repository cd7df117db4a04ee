"""Replays a trace in *epochs* of equally many transfers, with a redistribution between each and the next.

Start reading at ``sorting.py``, which decides where every name lives, with a policy of ``placements.py``.
``run.py`` counts the outcome, or has ``on_bank.py`` carry it out and measure it.
"""
