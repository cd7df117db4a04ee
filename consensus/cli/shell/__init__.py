"""The bank shell: runs commands on a private bank or, through REST, on a site's live bank."""
