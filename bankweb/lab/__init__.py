"""The lab: the Django app that tests the bank under faults.

It runs simulations, verifications of a real bank, scripted scenarios and the course's report, and stores each
run with its verdict (``ok`` or ``violation``).
"""
