"""A picture can be saved whatever its labels say."""

from xml.etree import ElementTree

SAVE = r"""async (format) => {
  const picture = document.querySelector("[data-picture] svg");
  picture.querySelector("text").textContent = "a\u0001\u001b\ufffe\ud800<b>&😀";
  const main = document.querySelector("script[src*='main']").src;
  await (await import(new URL("stage/image.js", main))).downloadImage(picture, "saved", format);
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
