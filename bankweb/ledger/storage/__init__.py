"""What the ledger stores, and its queries. They run on the threads of :mod:`bankweb.store`."""
