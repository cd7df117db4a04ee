"""Registers the app with Django."""

from django.apps import AppConfig


class IdentityConfig(AppConfig):
    name = "bankweb.identity"

    def ready(self) -> None:
        from bankweb.identity import lost_access  # needs the models

        lost_access.watch()
