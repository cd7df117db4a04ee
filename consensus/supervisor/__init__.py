"""Manages the processes of a bank on one machine: starts, watches, kills and restarts them.

The package also has the tools for operating a running bank: certificates and consistent snapshots.
"""
