"""Replays a trace in *epochs* of equally many transfers, with a redistribution between each and the next.

Start reading at ``sorting.py``, which decides where every name lives, by a rule or by a partitioner.
``run.py`` counts the outcome, or has ``on_bank.py`` carry it out and measure it.
"""
