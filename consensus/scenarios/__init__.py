"""Runs scenarios on a real bank.

A scenario's file is a list of steps, such as a transfer or a fault, each with its expected result. The bank's
invariants are checked at the end.
"""
