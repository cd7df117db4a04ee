"""The sandbox: the real replicas in simulated time, at the pace of beats, with a visitor's hand on them.

One function, :func:`~consensus.sandbox.play.play`, leads from moves to beats. It needs no process,
file or Django. The modules are internal; a sandbox's link is the stable format (docs/reference/sandbox.md).

* ``shape``: which clusters, nodes and accounts there are.
* ``network``, ``client``, ``bank``: messages on their links, requests and their retries, and time.
* ``moves``: what the visitor does.
* ``moment``, ``news``, ``ending``: what is worth a beat. All else passes in silence.
* ``repetitions``: what a node ignores, because it comes again or too late.
* ``facts``, ``words``: what a caption claims, and the sentences that say it.
* ``picture``, ``cards``: the scene of a beat, read from the replicas.
* ``memory_and_disk``: what a crash would take from a node, and what it would leave.
* ``records``, ``variants``: two-phase commit in the words of textbooks, and with their ways to recover.
* ``migrations``: how far the move of an account has come.
* ``damage``, ``early_release``: what goes wrong when a safety rule is switched off, or a lock is released.
* ``fm``: a pass of the partitioner for practice, and its stories.
* ``sharding``: twelve accounts under ranges, a hash, a ring, a directory or the bank's hints.
* ``stories``: moves with captions and questions.
* ``conditions``, ``referee``: whether moves reach a goal. ``exercises`` has the tasks, and marks answers.
"""
