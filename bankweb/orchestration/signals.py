"""The signals by which higher apps add to what this app answers."""

from django.dispatch import Signal

measuring = Signal()
"""Sent for each request for the metrics. A receiver returns a list of further metrics."""
