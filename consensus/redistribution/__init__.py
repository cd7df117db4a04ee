"""Moves accounts between clusters, so that fewer transactions cross clusters.

The ``partitioner`` computes a plan from recent traffic, and the ``mover`` carries it out on the running bank.
"""
