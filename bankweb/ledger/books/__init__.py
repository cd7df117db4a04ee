"""The site's *books* in a backup: its keys with their answers, its references, and its bulk requests.

The command ``backup`` fetches them in *chunks*, and ``restore`` hands the chunks to a site, which adds what
it lacks. Each chunk is merged in one transaction, and merging it again changes nothing.

* :mod:`.chunks` defines the stored form.
* :mod:`.copying` reads the tables, and :mod:`.merging` adds to them.
* :mod:`.owners` finds the users to whom the keys belong.
* :mod:`.view` is the address that the commands call.
"""
