"""Draw the Mermaid diagrams of docs/ as SVG files for the manual. This needs npm and a browser."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from bankweb.manual import diagrams  # noqa: E402
from tests.browser.bank import chromium  # noqa: E402

DOCS = ROOT / "docs"
PACKAGE, VERSION = "@mermaid-js/tiny", "12.4.0"
DRAW_JS = """async (source) => {
  mermaid.initialize({ theme: "neutral", look: "classic", htmlLabels: false, fontFamily: "sans-serif" });
  document.body.innerHTML = "";
  document.body.innerHTML = (await mermaid.render("diagram", source)).svg;
  const svg = document.querySelector("svg");
  for (const side of ["width", "height"]) svg.setAttribute(side, Math.ceil(svg.viewBox.baseVal[side]));
  return new XMLSerializer().serializeToString(svg);
}"""


def main() -> None:
    sources = [
        each for page in DOCS.rglob("*.md") for each in diagrams.FENCE.findall(page.read_text("utf-8"))
    ]
    with tempfile.TemporaryDirectory() as scratch, chromium() as browser:
        install = ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", scratch]
        subprocess.run([*install, f"{PACKAGE}@{VERSION}"], check=True)
        page = browser.new_page()
        page.add_script_tag(path=Path(scratch, "node_modules", PACKAGE, "dist", "mermaid.tiny.js"))
        pictures = {diagrams.picture_of(source): page.evaluate(DRAW_JS, source) for source in sources}
    shutil.rmtree(DOCS / diagrams.FOLDER)
    (DOCS / diagrams.FOLDER).mkdir()
    for name, svg in pictures.items():
        (DOCS / name).write_text(f"{svg}\n", encoding="utf-8")
        print(f"docs/{name}")


if __name__ == "__main__":
    main()
