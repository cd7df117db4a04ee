"""Implements the commands of ``manage.py`` and ``paxos-bank``, and the ``make bench-*`` programs."""
