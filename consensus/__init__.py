"""The bank's core: sharded accounts, Multi-Paxos groups, and everything that runs them.

Importable without Django. ``core`` is the replicated bank as a pure function. ``node`` runs it over sockets
and disks, and ``simulation`` runs it in virtual time.
"""
