"""An account's statement. :mod:`.statement` has its types, and :mod:`.statement_call` builds one."""
