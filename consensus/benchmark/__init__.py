"""Generates load on a bank and measures it.

For comparison, the same load can run on other systems (``engines``) and on the *floor*, a stripped-down
program that has the bank's messages and disk writes but none of its protocol logic (``floor``).
"""
