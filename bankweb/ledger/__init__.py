"""Transfers, accounts, and the gateway that sends all transactions and reads to the bank."""
