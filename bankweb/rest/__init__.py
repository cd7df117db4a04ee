"""Shared code of the REST API: errors, validation of bodies and queries, pagination, the OpenAPI schema."""
