"""Registers the app with Django."""

from django.apps import AppConfig

import bankweb.orchestration.management  # noqa: F401  (lets Django find the commands)


class OrchestrationConfig(AppConfig):
    name = "bankweb.orchestration"
