"""The sandbox: real replicas in simulated time, which a visitor can stop and disturb at every beat.

:func:`~consensus.sandbox.play.play` takes the visitor's moves and returns the beats. It needs no process,
file or Django. The modules are internal; a sandbox's link is the stable format (docs/reference/sandbox.md).

* ``shape``: which clusters, nodes and accounts there are.
* ``network``, ``client``, ``bank``: messages on their links, requests and their retries, and time.
* ``moves``: what the visitor does.
* ``moment``, ``news``, ``ending``: which events get a beat. The others are not shown.
* ``repetitions``: the messages that a node ignores, because they are duplicates or come too late.
* ``facts``, ``words``: what a caption claims, and the sentences that say it.
* ``picture``, ``cards``: the scene of a beat, read from the replicas.
* ``memory_and_disk``: which of a node's data a crash would erase, and which would survive.
* ``records``, ``variants``: the textbook names of two-phase commit's records, and textbook ways to recover.
* ``migrations``: how far an account's migration has come.
* ``damage``, ``early_release``: what goes wrong when a safety rule is switched off, or a lock is released.
* ``fm``: a pass of the partitioner for practice, and its stories.
* ``sharding``: twelve accounts, placed by ranges, a hash, a ring, a directory or the bank's hints.
* ``stories``: moves with captions and questions.
* ``conditions``, ``referee``: whether moves reach a goal. ``exercises`` has the tasks, and marks answers.
"""
