"""Generates load on a bank and measures it.

For comparison, the same load can run on other systems, such as etcd (``engines``), and on an imitation of the
bank that has only its messages and disk writes (``floor``).
"""
