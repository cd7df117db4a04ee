"""Fills the Jinja templates of files that must open without the site, such as reports."""

from pathlib import Path
from typing import Any


def render(template: Path, /, **context: Any) -> str:
    """Render a Jinja ``template``. Values are escaped as HTML, and printing an undefined one is an error."""
    import jinja2  # here, so that a command that writes no report does not wait for it

    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(template.parent),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["whole"] = "{:,.0f}".format
    return environment.get_template(template.name).render(context)
