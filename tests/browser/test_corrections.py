"""A form's error goes when the visitor corrects what it is about."""

from playwright.sync_api import expect

from tests.browser.stage import start_transfer

ERRORS = "main .errors[role=alert]:visible"


def forgive_refusals(visitor) -> None:
    """The browser logs a refused form as a console error."""
    visitor.page_problems[:] = [each for each in visitor.page_problems if "status of 4" not in each]


def test_either_account_corrects_a_transfer_to_oneself(visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    for label in ("To account", "From account"):
        start_transfer(page, "401", "401")
        expect(page.locator(ERRORS)).to_have_count(1)
        page.get_by_label(label).fill("402")
        expect(page.locator(f"{ERRORS}, [aria-invalid]")).to_have_count(0)
    forgive_refusals(visitor)


def test_the_error_of_another_field_stays_until_that_is_corrected_too(visit) -> None:
    visitor = visit()
    page = visitor.page
    page.goto("/lab/verify/")
    form = page.locator("form:has([name=clients])")
    form.evaluate("""(form) => {
        form.elements.clients.value = form.elements.seed.value = -1;
        form.submit();
    }""")
    expect(page.locator(ERRORS)).to_have_count(2)
    page.wait_for_load_state()
    for name, left in (("clients", 1), ("seed", 0)):
        for text in ("1", "12"):
            form.locator(f"[name={name}]").fill(text)
        expect(page.locator(ERRORS)).to_have_count(left)
        expect(page.locator("[aria-invalid]")).to_have_count(left)
    forgive_refusals(visitor)


def test_another_file_takes_the_error_of_the_last_away(visit) -> None:
    visitor = visit()
    page = visitor.page
    page.goto("/transactions/")
    field = page.get_by_label("A file with the columns")
    field.set_input_files({"name": "a.csv", "mimeType": "text/csv", "buffer": b"1,2,x\n"})
    page.get_by_role("button", name="Preview").click()
    expect(page.locator(ERRORS)).to_have_count(1)
    page.wait_for_load_state()
    field.set_input_files({"name": "b.csv", "mimeType": "text/csv", "buffer": b"1,2,3\n"})
    expect(page.locator(ERRORS)).to_have_count(0)
    forgive_refusals(visitor)
