"""Copies the site's *books* into a backup and back: the tables that keep a retry from paying twice.

The books hold the Idempotency-Keys with their answers, the payments' references, and the bulk requests. The
command ``backup`` fetches them in *chunks*, and ``restore`` hands the chunks to a site, which adds what it
lacks. Each chunk is merged in one transaction, and merging it again changes nothing.

* :mod:`consensus.backups.chunks` defines the stored form.
* :mod:`.copying` reads the tables, and :mod:`.merging` adds to them.
* :mod:`.owners` finds the users to whom the keys belong.
* :mod:`.view` is the address that the commands call.
"""
