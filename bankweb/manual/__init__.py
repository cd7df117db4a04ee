"""The manual: ``docs/`` as web pages with a search, for the site and the playground. Internal.

``pages`` adapts the Markdown, ``build`` runs the generator Zensical on it, and ``views`` serves the result.
Only a checkout has the generator. A package has the finished pages, from ``scripts/ship_manual.py``.
"""
