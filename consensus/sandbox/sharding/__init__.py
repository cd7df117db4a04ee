"""Learn's chapter on sharding: twelve accounts under the placements of ``bench --epochs``.

No node runs here. docs/reference/sandbox.md has the links.

* ``small_map``: where the accounts are, who pays whom, what the client believes, and the visitor's moves.
* ``hints``: the bank's own way to find an account, which needs no directory.
* ``play``: from moves to captions and scenes.
"""
