"""Write docs/options.md, the reference of all commands and their options, from the commands' parsers.

The page is stored in the repository, because the build of a wheel cannot import the commands.
"""

import argparse
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from django.core.management import load_command_class  # noqa: E402

from bankweb import program  # noqa: E402

TARGET: Final = ROOT / "docs" / "options.md"
HEAD: Final = """\
<!-- Written by scripts/options.py. To change this page, change a command's help and run that script. -->

# Options of each command

This page lists what `paxos-bank COMMAND --help` prints. What stands in parentheses after a meaning is
the default. [Commands](commands.md) has what all commands share, such as their exit statuses.
"""
_CODE_OR_OPTION: Final = re.compile(r"(`[^`]*`|(?<![\w-])--[a-z][\w-]*)")


def page() -> str:
    apps = program.commands()
    sections = [HEAD]
    for name in [program.RUN, *sorted(apps.keys() - program.HIDDEN_COMMANDS)]:
        module = program.ALIASES.get(name, name)
        parser = load_command_class(apps[module], module).create_parser("paxos-bank", name)
        sections.append("\n".join(_section(name, parser)) + "\n")
    return "\n".join(sections)


def _section(name: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield f"## `{name}`\n\n{_markdown(parser.description or '')}"
    if parser.usage:
        usage = [line.strip() for line in (parser.usage % {"prog": parser.prog}).splitlines()]
        yield "\n".join(["\n```sh", *usage, "```"])
    actions = [
        action
        for action in parser._actions
        if action.help != argparse.SUPPRESS and action.dest not in ("help", "version")
    ]
    if actions:
        yield "\n| argument | meaning |\n|---|---|"
    for action in sorted(actions, key=lambda action: bool(action.option_strings)):
        yield f"| {_spelling(action)} | {_markdown(_meaning(action))} |"
    for group in parser._mutually_exclusive_groups:
        names = ", ".join(f"`{(each.option_strings or [_value(each)])[0]}`" for each in group._group_actions)
        yield f"\nGive {'exactly' if group.required else 'at most'} one of {names}."


def _spelling(action: argparse.Action) -> str:
    if not action.option_strings:
        return f"`{_value(action)}`"
    value = "" if action.nargs == 0 else f" {_value(action)}"
    return ", ".join(f"`{option}{value}`" for option in action.option_strings)


def _value(action: argparse.Action) -> str:
    metavar = " ".join(action.metavar) if isinstance(action.metavar, tuple) else action.metavar
    name = (metavar or action.dest.upper()).replace("|", "\\|")
    return {"?": f"[{name}]", "*": f"[{name} …]", "+": f"{name} …"}.get(str(action.nargs), name)


def _meaning(action: argparse.Action) -> str:
    notes = [(action.help or "") % vars(action)]
    if action.choices and not action.metavar:  # as in --help, where a metavar hides the choices
        notes.append(f"Choices: {', '.join(f'`{choice}`' for choice in action.choices)}")
    if action.required and action.option_strings:
        notes.append("Required")
    return ". ".join(filter(None, notes))


def _markdown(text: str) -> str:
    """Options become code, and the rest of ``text`` keeps its literal meaning in a table."""
    parts = _CODE_OR_OPTION.split(" ".join(text.split()))
    parts[::2] = [re.sub(r"([*\[])", r"\\\1", plain).replace("<", "&lt;") for plain in parts[::2]]
    parts[1::2] = [f"`{code.strip('`')}`" for code in parts[1::2]]
    return "".join(parts).replace("|", "\\|")


if __name__ == "__main__":
    TARGET.write_text(page(), encoding="utf-8")
    print(TARGET)
