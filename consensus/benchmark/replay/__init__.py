"""Replays *traces*: files of recorded transfers from banks, research data sets and spreadsheets.

Start with :func:`.trace.prepare`, which parses a file and writes its transfers to disk in order of time.
"""
