"""The sandbox's mode *One value*: single-decree Paxos, on the bank's own ``Paxos`` and ``Acceptor``.

There is no clock, so nothing happens unless a move asks for it. docs/howto/one-value.md has the links.

* ``member``: one node, and the few things in which it differs from one of the bank.
* ``rules``: what can be switched off.
* ``world``: the nodes, their disks, the messages under way, and the events so far.
* ``moves``: what the visitor does, and what *Play* does.
* ``outlook``: which values may still be chosen.
* ``facts``: what a beat says, and its sentences.
* ``play``: from moves to beats.
"""
