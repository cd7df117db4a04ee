/** The page that marks answers. The worker runs the same Python as the command `mark`. */

import { find, make, show, text } from "bank/base/dom.js";
import { download } from "bank/stage/save.js";
import { PythonWorker } from "./engine.js";

const form = find("[data-marking]");
const PARTS = ["summary", "marked", "download", "filled", "doubts", "marks"];
const [summary, progress, saving, savingGradebook, doubts, marks] = PARTS.map((name) => find(`[data-${name}]`));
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

async function uploadOf({ files: [file] }) {
  if (!file) return null;
  if (file.size > form.dataset.bytesMax)
    throw new Error(`${file.name} is larger than ${form.dataset.bytesMax / 2 ** 20} MiB.`);
  return { name: file.name, data: await base64Of(file) };
}

const counted = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

/** A link opens in this playground, whatever address the students have used. */
function cellOf({ row, solved, reached, of, moves, reason, link, points }, { title }) {
  const href = form.dataset.address + link.slice(link.indexOf("#"));
  return make(
    "td",
    {},
    make("span", { class: `tag ${solved ? "tag-good" : "tag-bad"}` }, solved ? "yes" : "no"),
    ` ${counted(points, "point")} · ${reached} of ${counted(of, "condition")} · ${counted(moves, "move")} `,
    link && make("a", { href, target: "_blank", "aria-label": `Open the answer to ${title} in row ${row}` }, "Open"),
    make("small", {}, reason),
  );
}

function showMarks({ students, id_columns: idColumns, notices }, sheet) {
  const headings = ["Row", "Name", ...sheet.map(({ title }) => `Solved: ${title}`), "Points", ...idColumns];
  const plain = (cell) => make("td", {}, String(cell));
  const rowOf = ({ rows, name, answers, points, ids }) => {
    const cells = sheet.map((exercise) => cellOf(answers[exercise.name], exercise));
    return make("tr", {}, plain(rows.join(", ")), plain(name), ...cells, plain(points), ...ids.map(plain));
  };
  find("thead", marks).replaceChildren(make("tr", {}, ...headings.map((each) => make("th", { scope: "col" }, each))));
  find("tbody", marks).replaceChildren(...students.map(rowOf));
  doubts.replaceChildren(...notices.map((notice) => make("li", {}, notice)));
  show(doubts, notices.length > 0);
}

function offerDownloads({ csv, gradebook }, request) {
  // Without the byte-order mark, Excel garbles names that are not ASCII.
  const table = new Blob(["\ufeff", csv], { type: "text/csv" });
  saving.onclick = () => download(table, request.sheet.length > 1 ? "marks.csv" : `marks-${request.sheet[0].name}.csv`);
  show(savingGradebook, Boolean(gradebook));
  savingGradebook.onclick = () => {
    const content = Uint8Array.from(atob(gradebook), (character) => character.charCodeAt(0));
    download(new Blob([content]), `filled-${request.gradebook.name}`);
  };
}

async function requestOf({ exercise, answers, gradebook, names, identifier, links, students, points }) {
  const typed = (input) => input.value.trim();
  return {
    sheet: [...exercise.selectedOptions].map(({ index }) => exercises[index]),
    choices: { names: [typed(names)].filter(Boolean), identifier: typed(identifier), links: typed(links) },
    student_column: typed(students),
    points_column: typed(points),
    answers: await uploadOf(answers),
    gradebook: await uploadOf(gradebook),
  };
}

function showState(state, words) {
  text(summary, words);
  summary.classList.toggle("errors", state === "failed");
  progress.removeAttribute("value");
  show(progress, state === "marking");
  for (const element of [marks, saving]) show(element, state === "done");
  for (const element of [doubts, savingGradebook]) show(element, false);
  form.elements.mark.ariaDisabled = state === "marking";
}

form.addEventListener("input", () => {
  if (summary.classList.contains("errors")) showState("corrected", "");
});
form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (!progress.hidden) return;
  showState("marking", `Marking ${form.elements.answers.files[0].name}…`);
  try {
    const request = await requestOf(form.elements);
    const answer = await python.mark(request, (share) => {
      progress.value = share;
    });
    if (answer.refused) throw new Error(answer.refused);
    showState("done", answer.summary);
    showMarks(answer.marks, request.sheet);
    offerDownloads(answer, request);
  } catch (error) {
    showState("failed", error.message);
    summary.scrollIntoView({ block: "nearest" });
  }
});
python.start();
