"""``paxos-bank bench``. ``main`` has its options, and chooses among the ways to run.

* ``replay``, ``epochs``, ``series``, ``engines``: ``--replay``, ``--epochs``, ``--vary`` and ``--engine``.
* ``against_floor``, with ``bulk_rows``, ``hub_rows`` and ``rest_load``: ``make bench``.
* ``other_version``, ``in_other_version``: ``--against-commit``.
* ``harness``: rounds, medians and targets, also for the programs in ``benchmarks/``.
* ``output``, ``unused``: what is printed, and which options have no effect.
"""
