"""The Django site: pages, REST API, websockets and database. The bank itself is in ``consensus``."""
