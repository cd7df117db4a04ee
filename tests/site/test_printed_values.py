"""No page prints a Python object in place of its words."""

import pytest
from django.template import base

from tests.site.populated import populate
from tests.site.routes import routes


def has_words(value):
    """Whether ``str`` gives more than the notation of Python."""
    return value is not None and (isinstance(value, int | float) or type(value).__str__ is not object.__str__)


@pytest.mark.long
async def test_no_page_prints_a_python_object(site, workers, monkeypatch):
    render, printed = base.render_value_in_context, set()

    def render_and_check(value, context):
        if not has_words(value):
            printed.add(f"{context.render_context.template.name}: {value!r:.80}")
        return render(value, context)

    monkeypatch.setattr(base, "render_value_in_context", render_and_check)
    examples = (await populate(site, workers)).examples
    await site.sign_in()
    pages = [await site.get(route.path, token=None) for route in routes(examples) if not route.is_rest]
    assert sum(page.status == 200 for page in pages) > 30
    assert printed == set()
