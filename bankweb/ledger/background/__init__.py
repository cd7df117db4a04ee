"""Sends the ambient traffic, which keeps an idle bank busy while somebody visits the site."""
