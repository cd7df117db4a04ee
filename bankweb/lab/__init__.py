"""The lab: the Django app that tests the bank under faults.

It has four kinds of run: a simulation, a verification (a real bank under load and random faults), a scripted
scenario, and the report that the university course asks for. Each run is stored with its verdict, ``ok`` or
``violation``.
"""
