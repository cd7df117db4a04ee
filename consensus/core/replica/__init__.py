"""The only entry point to the core: ``Replica.step(now_us, input) -> Outputs``, without any I/O.

``replica.py`` connects the parts. A transfer within one cluster::

    Replica._on_requests   a client's Submit arrives
    Admission.submit       new, and its accounts are free: into the ProposalQueue
    Replica._flush         at the end of the step, a batch goes to Paxos.propose
    Replica._apply         the slot is chosen: Machine.apply
    Admission.answer       the reply
"""
