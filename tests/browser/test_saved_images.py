"""Pictures that the pages save."""

from xml.etree import ElementTree

SAVE = r"""async (format) => {
  const picture = document.querySelector("[data-picture] svg");
  picture.querySelector("text").textContent = "a\u0001\u001b\ufffe\ud800<b>&😀";
  const main = document.querySelector("script[src*='main']").src;
  await (await import(new URL("stage/image.js", main))).downloadImage(picture, "saved", format);
}"""
DRAWN = """async () => {
  const picture = document.querySelector("[data-picture]");
  picture.insertAdjacentHTML("beforeend", "<canvas></canvas><noscript><p>No script</p></noscript>");
  let source;
  CanvasRenderingContext2D.prototype.drawImage = ({ src }) => { source = src; };
  await (await import("bank/base/screenshot.js")).toCanvas(picture);
  return decodeURIComponent(source.split(",")[1]);
}"""


def test_control_characters_do_not_spoil_a_saved_image(visit, tmp_path):
    page = visit().page
    page.goto("/lab/step/#story=across-clusters")
    page.locator("[data-picture] svg text").first.wait_for(state="attached")
    for suffix in ("svg", "png"):
        with page.expect_download() as download:
            page.evaluate(SAVE, suffix)
        download.value.save_as(tmp_path / f"saved.{suffix}")
    assert "a<b>&😀" in ElementTree.parse(tmp_path / "saved.svg").getroot().itertext()
    assert (tmp_path / "saved.png").read_bytes().startswith(b"\x89PNG")


def test_the_picture_of_the_home_page_has_its_labels_and_suits_every_browser(visit):
    page = visit().open_live_page()
    page.locator("[data-node]").first.wait_for()
    drawn = ElementTree.fromstring(page.evaluate(DRAWN))
    labels = drawn.findall(".//{*}text")
    assert sum("accounts" in label.text for label in labels) == 3
    slots = [label for label in labels if label.text.startswith("slot")]
    assert {"display:none" in label.get("style") for label in slots} == {False}
    assert drawn.find(".//{*}noscript") is None
    assert drawn.find(".//{*}input[@type='number']") is None, "its arrows would cover the digits"
    assert drawn.find(".//{*}img").get("decoding") == "sync", "WebKit would leave it blank"
