"""The Django site: pages, REST API, websockets and database. The bank itself is in ``consensus``."""

import consensus  # noqa: F401  (installs the import hook for the former names of the site's modules)
