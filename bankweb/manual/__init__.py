"""The manual: ``docs/`` as web pages with a search, for the site and the playground. Internal.

``build`` runs MkDocs with ``mkdocs.yml`` and ``hooks``, and ``views`` serves the result.
"""
