"""Transfers and accounts. The routes and pages are here, and :mod:`.gateway` connects them to the bank.

The work is done in :mod:`.paying`, :mod:`.files` and :mod:`.lookup`, on the tables of :mod:`.storage`.
:mod:`.books` copies those tables into a backup, and :mod:`.background` keeps an idle bank busy.
"""
