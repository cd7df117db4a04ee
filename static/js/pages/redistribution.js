/** The page of one redistribution: the map and its time line, and charts below. */

import { find, show, text } from "../base/dom.js";
import { courseRows, measuredRows, moveCharts } from "../charts/movecharts.js";
import { LiveMap } from "../panels/livemap.js";
import { MoveTimeline } from "../panels/movetimeline.js";
import { drawWhy } from "../panels/whynets.js";
import { read, repeat } from "../base/rest.js";

const CHARTS_MS = 2_000;

/** Their document has every move, so it is read only while the charts are in sight. */
function startCharts(live, onTheme) {
  const root = find("[data-charts]");
  let charts = null;
  let isInSight = false;
  let drawnRun = null;
  onTheme(() => Object.values(charts ?? {}).forEach((chart) => chart.draw()));
  async function draw() {
    const { run } = live.content;
    if (!isInSight || run === drawnRun) return;
    drawnRun = run;
    charts ??= moveCharts();
    const rows = measuredRows(await read(`redistributions/${live.key}/`));
    for (const { root: element } of [charts.share, charts.rate]) show(element.parentElement, rows.length > 0);
    charts.share.show(rows);
    charts.rate.show(rows);
    text(find("[role=alert]", root), "");
    if (charts.course.rows.length) return;
    const { course } = await read(`redistributions/${live.key}/levels/`);
    show(charts.course.root.parentElement, course.length > 0);
    charts.course.show(courseRows(course));
  }
  function showError(error) {
    drawnRun = null;
    text(find("[role=alert]", root), `The charts are not up to date: ${error.message}.`);
  }
  live.addEventListener("step", () => show(root, live.content.run.progress.total > 0));
  new IntersectionObserver((entries) => {
    isInSight = entries.at(-1).isIntersecting;
    draw().catch(showError);
  }).observe(root);
  repeat(draw, CHARTS_MS, showError);
}

/** @param {{store: import("../feed/store.js").Store, actions: object, onTheme: (listener: () => void) => void}} shell */
export function start(shell) {
  const live = new LiveMap(shell);
  live.addEventListener("step", () => document.body.dispatchEvent(new Event("redistribution-step")));
  const timeline = new MoveTimeline(find("#timeline"), shell.onTheme);
  live.addEventListener("content", () => timeline.update(live.content));
  live.map.onMoment = (time) => timeline.chart.showMoment(time);
  startCharts(live, shell.onTheme);
  const showWhy = () => drawWhy(live.content.picture);
  live.addEventListener("step", showWhy);
  document.addEventListener("htmx:after:swap", showWhy);
  shell.onTheme(showWhy);
}
