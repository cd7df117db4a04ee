"""Implements the commands of ``manage.py`` and ``paxos-bank``, and the ``make bench-*`` programs.

A *private bank* is a temporary bank that a command starts for itself. The *site* is the Django application,
and the *live bank* is the running bank that it shows.
"""
