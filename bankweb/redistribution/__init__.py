"""Redistribution: moves accounts between clusters, so that fewer transactions cross clusters.

Each floor imports only from those after it: the pages and the API; ``map/``; ``clusters/``; ``moving/``;
``planning/`` and ``partitioning/``; and what they share, such as :mod:`.traffic` and :mod:`.records`.
"""
