"""Sends the ambient traffic, and remembers which accounts people have used recently.

A redistribution that is planned from trial transfers does not move those accounts.
"""
