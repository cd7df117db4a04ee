"""Implements the commands of ``manage.py`` and ``paxos-bank``, and the ``make bench-*`` programs.

A *private bank* is a temporary bank that a command starts for itself.
"""
