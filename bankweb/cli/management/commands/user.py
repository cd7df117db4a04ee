"""Make a user with a role, and print a personal token.

Run it on the site's machine. For a user who has that role already, it prints a further token.
"""

import os
from typing import Any, Final

import django
from django.core.management.base import CommandError, CommandParser

from bankweb.cli.light_command import LightCommand, default_data_folder
from bankweb.identity.roles import Role

ACTOR: Final = "the command line"
EXIT_USAGE: Final = 2


class Command(LightCommand):
    help = " ".join(__doc__.split())

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("name", help="the user's name")
        roles = [role.name.lower() for role in Role if role]
        parser.add_argument("--role", choices=roles, default="teller", help="what the user may do (teller)")
        parser.add_argument("--days", type=int, default=365, help="how long the token is valid (365)")
        parser.add_argument("--data-dir", metavar="DIR", help="data folder of the site (var)")

    def run(self, options: dict[str, Any]) -> int:
        folder = default_data_folder()
        if not os.environ.get("PAXOS_BANK_DATABASE") and not (folder / "site.sqlite3").exists():
            raise CommandError(f"no site has run in {folder}; start it first", returncode=EXIT_USAGE)
        django.setup()
        from django.core.exceptions import ValidationError
        from django.db import DatabaseError

        from bankweb.identity import people

        try:
            token = people.admit(options["name"], Role[options["role"].upper()], options["days"], ACTOR)
        except ValidationError as error:
            raise CommandError(" ".join(error.messages), returncode=EXIT_USAGE) from error
        except DatabaseError as error:
            raise CommandError(f"the site's database failed: {error}") from error
        self.stdout.write(token)
        return 0
