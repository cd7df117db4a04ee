/** The page that marks answers. The worker runs the same Python as the command `mark`. */

import { find, make, show, text } from "bank/base/dom.js";
import { download } from "bank/stage/save.js";
import { PythonWorker } from "./engine.js";

const form = find("[data-marking]");
const [summary, progress, saving, marks] = ["summary", "marked", "download", "marks"].map((name) =>
  find(`[data-${name}]`),
);
const exercises = JSON.parse(find("#exercises").textContent);
const { root, worker, bytes } = JSON.parse(find("#engine").textContent);
const python = new PythonWorker(root + worker, bytes);

const base64Of = (file) =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.addEventListener("load", () => resolve(reader.result.split(",")[1] ?? ""));
    reader.addEventListener("error", () => reject(new Error(`${file.name} cannot be read. Choose it again.`)));
    reader.readAsDataURL(file);
  });

/** A link opens in this playground, whatever address the students have used. */
function rowOf({ row, name, solved, reached, of, moves, reason, link }) {
  const href = form.dataset.address + link.slice(link.indexOf("#"));
  const cells = [
    String(row),
    name,
    make("span", { class: `tag ${solved ? "tag-good" : "tag-bad"}` }, solved ? "yes" : "no"),
    `${reached} of ${of}`,
    String(moves),
    reason,
    link && make("a", { href, target: "_blank", "aria-label": `Open the answer in row ${row}` }, "Open"),
  ];
  return make("tr", {}, ...cells.map((cell) => make("td", {}, cell)));
}

async function marksOf(file, exercise) {
  const { names, links } = form.elements;
  if (file.size > form.dataset.bytesMax)
    throw new Error(`${file.name} is larger than ${form.dataset.bytesMax / 2 ** 20} MiB.`);
  if (/\.(xlsx?|ods|numbers)$/i.test(file.name)) throw new Error(`${file.name} is a workbook. Save it as CSV.`);
  const columns = { name_columns: [names.value.trim()].filter(Boolean), link_column: links.value.trim() };
  const answer = await python.mark({ exercise, file: await base64Of(file), ...columns }, (share) => {
    progress.value = share;
  });
  if (answer.refused) throw new Error(`${file.name}: ${answer.refused}`);
  return answer;
}

function showState(state, words) {
  text(summary, words);
  summary.classList.toggle("errors", state === "failed");
  progress.removeAttribute("value");
  show(progress, state === "marking");
  for (const element of [marks, saving]) show(element, state === "done");
  form.elements.mark.ariaDisabled = state === "marking";
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (!progress.hidden) return;
  const [file] = form.elements.answers.files;
  const exercise = exercises[form.elements.exercise.selectedIndex];
  showState("marking", `Marking ${file.name}…`);
  try {
    const answer = await marksOf(file, exercise);
    find("tbody", marks).replaceChildren(...answer.answers.map(rowOf));
    // Without the byte-order mark, Excel garbles names that are not ASCII.
    const table = new Blob(["\ufeff", answer.csv], { type: "text/csv" });
    saving.onclick = () => download(table, `marks-${exercise.name}.csv`);
    showState("done", `${exercise.title}: ${answer.summary}`);
  } catch (error) {
    showState("failed", error.message);
  }
});
python.start();
