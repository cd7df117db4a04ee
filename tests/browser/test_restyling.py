"""A live page adds elements many times a second, so that must not make the browser restyle all the others."""

import json

import pytest

ADD_ONE_JS = """(stage) => {
  stage.offsetWidth;
  console.timeStamp("added");
  stage.append(Object.assign(document.createElement("p"), { hidden: true, className: "stage-replay" }));
  stage.offsetWidth;
}"""


@pytest.mark.parametrize("path", ["/", "/?view=log", "/shards/"])
def test_a_new_element_leaves_the_style_of_most_others_alone(visit, browser, path) -> None:
    page = visit().open_live_page(path)
    browser.start_tracing(page=page, categories=["devtools.timeline"])
    page.locator("#stage").evaluate(ADD_ONE_JS)
    events = sorted(json.loads(browser.stop_tracing())["traceEvents"], key=lambda event: event["ts"])
    added = next(event["ts"] for event in events if event["name"] == "TimeStamp")
    restyled = next(event for event in events if event["name"] == "UpdateLayoutTree" and event["ts"] >= added)
    assert restyled["args"]["elementCount"] < page.locator("body :visible").count() / 2
