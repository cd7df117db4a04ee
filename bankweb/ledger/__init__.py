"""Transfers and accounts, as the site sends, stores and shows them.

To follow a transfer over REST, read in this order:

1. :mod:`.schemas` has the request (``Transfer``) and the answer (``Transaction``).
2. :mod:`.transactions` has the view, which :mod:`.api_urls` names.
3. :mod:`.paying.requests` checks the request, and makes a ``Record`` of it (:mod:`.storage.records`).
4. :mod:`.paying.sending` claims the key (:mod:`.paying.keys`), and submits through :mod:`.gateway`.
5. :mod:`.paying.outcomes` stores the result, and builds the answer in ``Told.answer``.

To add a field to that answer, declare it in ``Transaction``. Then fill it in ``Told.answer``, and in
``describe`` of :mod:`.lookup.history`, which answers lookups and lists. If only the bank's reply has the
value, declare it in ``StoredResult`` instead, with a default for the rows of earlier releases, and fill it in
``transaction_of`` of :mod:`.storage.records` and in ``describe``. The feed has its own ``Commit``.

Each floor imports only from the floors below it:

* The pages and the REST views, in this folder.
* :mod:`.lookup` finds and describes what was sent, :mod:`.books` copies the tables into a backup, and
  :mod:`.background` keeps an idle bank busy.
* :mod:`.files` pays files and other bulk requests.
* :mod:`.paying` runs transactions and batches exactly once.
* :mod:`.undone` tells what a reset or a restore has done to a stored result.
* :mod:`.storage` has the queries, on the tables of :mod:`.models`.
* :mod:`.gateway` is the bank's client.
"""
