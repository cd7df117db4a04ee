"""Django signals that let other apps add to this app's responses, without being imported by it."""

from django.dispatch import Signal

measuring = Signal()
"""Sent for each request for the metrics. A receiver returns a list of further metrics."""
