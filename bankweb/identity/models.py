"""The Django models for the log of user actions and for personal API tokens."""

from django.db import models
from knox.models import AbstractAuthToken


class Action(models.Model):
    at = models.DateTimeField(db_index=True)
    actor = models.CharField(max_length=150)
    command = models.CharField(max_length=64, db_index=True)
    arguments = models.JSONField(default=dict)
    result = models.CharField(max_length=300)

    class Meta:
        ordering = ("-id",)

    def __str__(self) -> str:
        return f"{self.at:%F %T} {self.actor} {self.command}: {self.result}"


class PersonalToken(AbstractAuthToken):
    name = models.CharField(max_length=80)

    def __str__(self) -> str:
        return f"{self.name} ({self.user})"
