/** Beats for a lecture: as a PDF with a page for each, through the browser's print; one beat as SVG or PNG; or all as a web page. */

import { attribute, find, findAll, make, show, svg } from "../base/dom.js";
import { toast } from "../shell/toasts.js";
import { downloadImage } from "./image.js";
import { box, group, mark, widthOf, words } from "./marks.js";
import { patch } from "./patch.js";
import { wholeRunDrawing } from "./rundiagram.js";
import { fileNameOf, save, titleOf } from "./save.js";
import { drawingIn, inView } from "./viewdrawings.js";

const SLIDE = { width: 1280, height: 720, margin: 24, caption: 124, choices: 56, font: 28 };

let styled = null;

const loadStyles = () =>
  new Promise((resolve, reject) => {
    const link = make("link", { rel: "stylesheet", href: new URL("../../css/slides.css", import.meta.url) });
    link.addEventListener("load", () => resolve(link));
    link.addEventListener("error", () => {
      styled = null;
      reject(new Error("the site cannot be reached"));
    });
    document.head.append(link);
  });

function linesOf(text) {
  const lines = [];
  for (const word of text.split(" ")) {
    if (lines.length > 0 && widthOf(`${lines.at(-1)} ${word}`, SLIDE.font) < SLIDE.width + SLIDE.margin)
      lines.push(`${lines.pop()} ${word}`);
    else lines.push(word);
  }
  return lines;
}

/** A question's choices in a row, which shrinks to fit the slide. The right one is not marked. */
function choicesOf(choices) {
  const { width, height, margin } = SLIDE;
  const [font, padding, gap] = [24, 22, 14];
  const widths = choices.map((choice) => widthOf(choice, font) + 2 * padding);
  const leftOf = (index) => widths.slice(0, index).reduce((sum, each) => sum + each + gap, 0);
  const scale = Math.min(1, (width - 2 * margin) / leftOf(choices.length));
  return group(
    "choices",
    { x: margin + 4, y: height - SLIDE.choices - 12, scale },
    { class: "slide-choices" },
    ...choices.flatMap((choice, index) => [
      box(`box ${index}`, leftOf(index), 0, widths[index], 44, 10),
      words(`choice ${index}`, leftOf(index) + widths[index] / 2, 30, choice, "centred strong", font),
    ]),
  );
}

/** The same picture as on the stage, above its sentence. */
function slideOf({ scene, caption, note, question }, title, drawing, opened = null) {
  const { width, height, margin, font } = SLIDE;
  const top = height - SLIDE.caption - (question ? SLIDE.choices : 0);
  const label = question ? `${caption} ${question.choices.join(" / ")}` : caption;
  const lines = linesOf(caption);
  const slide = svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": label });
  patch(
    slide,
    [
      box("page", 0, 0, width, height, 0, "slide-page"),
      box("foot", 0, top, width, height - top, 0, "slide-foot"),
      group(
        "picture",
        { x: margin, y: margin },
        {},
        drawing({ ...scene, canAdd: false }, width - 2 * margin, top - 1.6 * margin, { opened, picks: new Set() }),
      ),
      words("title", width - margin, margin + 24, title, "ended strong note", 20),
      mark(
        "g",
        "caption",
        { class: "slide-caption" },
        lines.map((line, index) =>
          words(index, margin + 4, top + 72 + (index - (lines.length - 1) / 2) * 36, line, "", font),
        ),
      ),
      question && choicesOf(question.choices),
      words("note", width - margin, height - 10, note, "ended note", 14),
    ].filter(Boolean),
  );
  return make("div", { class: "stage-picture slide" }, slide);
}

function button(label, onClick, attributes = {}) {
  const element = make("button", { type: "button", class: "button", ...attributes }, label);
  element.addEventListener("click", async () => {
    try {
      await onClick();
    } catch (error) {
      toast(`Not saved: ${error.message}`, "bad");
    }
  });
  return element;
}

function imageButtons(slide, file, name) {
  return ["svg", "png"].map((format) =>
    button(format.toUpperCase(), () => downloadImage(find("svg", slide), file, format), {
      class: "button button-s button-quiet",
      "aria-label": `${name} as ${format.toUpperCase()}`,
    }),
  );
}

/** Slides are numbered from 0, as links and captions number the beats. */
function itemOf(slide, index, title, isTicked) {
  const box = make("input", { type: "checkbox", "aria-label": `Beat ${index}` });
  box.checked = isTicked;
  return make(
    "li",
    {},
    make("label", {}, slide, box),
    make("span", {}, String(index)),
    ...imageButtons(slide, `${fileNameOf(title)}-${index}`, `Beat ${index}`),
  );
}

/** The switch to one slide, on which the Messages view shows all `beats`, and the place where that slide appears. */
function wholeRunOf(beats, title) {
  const box = make("input", { type: "checkbox" });
  const place = make("div", { class: "slides-whole", hidden: "" });
  const slide = () => slideOf({ ...beats.at(-1), note: "" }, title, wholeRunDrawing(beats));
  box.addEventListener("change", () => {
    const shown = slide();
    place.replaceChildren(shown, ...imageButtons(shown, fileNameOf(title), "The whole run"));
    show(place, box.checked);
    place.parentElement.scrollTop = 0;
  });
  return { box, place, slide, label: make("label", {}, box, " Whole run on one slide") };
}

/**
 * Offer the beats of a stage's `player`. Without a `given` title, they are named after what they follow.
 * @param {import("./picture.js").Picture} [options.picture] that of a bank. The slides have its view, and offer the whole run
 * @param {Function} [options.drawing] draws the scenes of anything else, as `drawingOf` does those of a bank
 * @param {string} [options.entry] the script of the web page, and `styles` its own style sheets; see save.js
 * @param {number[]} [options.ticked] the beats that are ticked at first, if not all
 */
export async function openSlides(root, player, given, { picture, ...options }) {
  const [{ index }, beats] = [player, picture ? inView(player.beats, picture.view) : player.beats];
  const { drawing = drawingIn(beats), entry = "./savedview.js", styles = [], ticked = [...beats.keys()] } = options;
  const styleSheet = await (styled ??= loadStyles());
  styleSheet.media = "all";
  const title = given || titleOf(beats);
  const slideAt = (beat) => slideOf(beat, title, drawing, picture?.opened);
  const items = beats.map((beat, place) => itemOf(slideAt(beat), place, title, ticked.includes(place)));
  const list = make("ol", { class: "slides-list" }, ...items);
  const boxes = findAll("input", list);
  const chosen = () => beats.filter((_, place) => boxes[place].checked);
  const whole = wholeRunOf(beats, title);
  // A diagram also draws what has happened in the beats that are not ticked.
  const saved = () =>
    picture?.view === "messages"
      ? beats.map((beat, place) => ({ ...beat, isSkipped: !boxes[place].checked }))
      : chosen();
  const webPage = button("Web page", () => save(root, saved(), entry, styles, title));
  const pdf = button("PDF", () => print(), { class: "button button-main", autofocus: "" });
  const all = make("input", { type: "checkbox" });
  const dialog = make(
    "dialog",
    { class: "slides", "aria-label": "Save as slides" },
    make(
      "header",
      {},
      make("h2", {}, "Save as slides"),
      ...(picture ? [whole.label] : []),
      make("label", {}, all, " All"),
      webPage,
      pdf,
      button("Close", () => dialog.close()),
    ),
    list,
    whole.place,
  );
  const update = () => {
    const isWhole = whole.box.checked;
    Object.assign(all, { checked: chosen().length === beats.length, disabled: isWhole });
    show(list, !isWhole);
    webPage.disabled = isWhole || chosen().length === 0;
    pdf.disabled = !isWhole && chosen().length === 0;
  };
  update();
  dialog.addEventListener("change", ({ target }) => {
    for (const other of target === all ? boxes : []) other.checked = all.checked;
    update();
  });
  const listening = new AbortController();
  const slides = () => (whole.box.checked ? [whole.slide()] : chosen().map(slideAt));
  printWith(slides, title, listening.signal);
  dialog.addEventListener("close", () => {
    listening.abort();
    // The page itself is printed on the usual paper.
    styleSheet.media = "screen";
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  list.children[index].scrollIntoView({ block: "nearest" });
}

/** Until `signal`, printing prints these slides in place of the page. The browser names the PDF after the page's title. */
function printWith(slides, title, signal) {
  const deck = make("div", { class: "slide-deck" });
  const pageTitle = document.title;
  addEventListener(
    "beforeprint",
    () => {
      deck.replaceChildren(...slides());
      document.body.append(deck);
      document.title = title;
      attribute(document.documentElement, "data-printing", "");
    },
    { signal },
  );
  addEventListener(
    "afterprint",
    () => {
      deck.remove();
      document.title = pageTitle;
      attribute(document.documentElement, "data-printing", null);
    },
    { signal },
  );
}
