"""The demo for Learn's chapter on sharding: twelve accounts, placed on clusters by various schemes.

The schemes are those that ``bench --epochs`` compares. No node runs here. docs/reference/sandbox.md describes
the links.

* ``small_map``: where the accounts are, who pays whom, what the client believes, and the visitor's moves.
* ``hints``: the bank's own way to find an account, which needs no directory.
* ``play``: turns the moves into captions and pictures.
"""
