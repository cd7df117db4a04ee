/** The list of benchmarks. It draws the curves of the ticked runs with Plotly, which is loaded only then. */

import { colour, find, loadScript, show } from "../base/dom.js";

const DASHES = ["solid", "dash", "dashdot", "dot", "longdash"];
const SETTINGS = { responsive: true, displaylogo: false, showSendToCloud: false };
let loading = null;

function loadPlotly(address) {
  loading ??= loadScript(address, "Plotly").then(() => globalThis.Plotly);
  return loading;
}

/** The title and the legend are part of the chart, so that exported images include them. */
function layout(text, xAxis, yAxis) {
  const line = colour("--line");
  const axis = { gridcolor: line, linecolor: line, zerolinecolor: line, automargin: true };
  const { fontFamily: family, fontSize } = getComputedStyle(document.body);
  const size = parseFloat(fontSize);
  return {
    showlegend: true,
    legend: { title: { text, side: "top" }, orientation: "h", x: 0, y: 1, yanchor: "bottom", font: { size: 0.85 * size } },
    paper_bgcolor: colour("--surface"),
    plot_bgcolor: colour("--surface"),
    margin: { t: 0, r: 2 * size, b: size, l: size },
    font: { family, size, color: colour("--text") },
    xaxis: { ...axis, ...xAxis },
    yaxis: { ...axis, rangemode: "tozero", ...yAxis },
  };
}

/** 1 / (share of slower operations), so that p90, p99 and p99.9 are evenly spaced on a log axis. */
const axisPosition = (percentile) => 1 / (1 - percentile / 100);

/** Whether latencies differ so much that, on a linear scale, the fastest run would lie flat on the axis. */
function needsLogScale(runs) {
  const medians = runs.map(({ distribution }) => distribution.find(([at]) => at >= 50)?.[1]).filter(Boolean);
  return Math.max(...medians) > 10 * Math.min(...medians);
}

const tintColour = (tint) => colour("--tx", find(`.compared [data-tint="${tint}"]`));

function drawPayoff(plotly) {
  const root = find("[data-plot=payoff]");
  if (!root) return;
  const curves = JSON.parse(find("#payoff-curves").textContent).map(({ tint, ...curve }) => ({
    ...curve,
    mode: "lines",
    line: { color: tintColour(tint), width: 3, dash: DASHES[tint - 1] },
    hovertemplate: "%{x:,} transfers: %{y:.2f} s",
  }));
  const transfers = { title: { text: "transfers done", standoff: 12 }, tickformat: "," };
  plotly.react(root, curves, layout("Seconds so far, moves included", transfers, {}), SETTINGS);
}

async function draw() {
  const address = find("[data-plotly]")?.dataset.plotly;
  const plotly = address && (await loadPlotly(address));
  if (!plotly || !find("#curves")) return;
  drawPayoff(plotly);
  const runs = JSON.parse(find("#curves").textContent).map((run, index) => {
    const color = tintColour(run.tint);
    // A run keeps its dashes as it keeps its tint. Repeated tints differ.
    const dash = DASHES[(run.tint - 1 + Math.floor(index / DASHES.length)) % DASHES.length];
    // The slowest operation, p100, has no place on that axis.
    const distribution = run.distribution.filter(([percentile]) => percentile < 100);
    return { ...run, distribution, style: { name: run.name, line: { color, width: 3, dash } } };
  });
  const curves = runs.map(({ distribution, style }) => ({
    x: distribution.map(([percentile]) => axisPosition(percentile)),
    y: distribution.map(([, ms]) => ms),
    text: distribution.map(([percentile]) => `p${percentile}`),
    hovertemplate: "%{text}: %{y} ms",
    mode: "lines",
    ...style,
  }));
  const percentiles = { type: "log", tickvals: [2, 10, 100, 1e3, 1e4], ticktext: ["p50", "p90", "p99", "p99.9", "p99.99"] };
  const scale = needsLogScale(runs) ? { type: "log", dtick: 1 } : { type: "linear" };
  plotly.react(find("[data-plot=distribution]"), curves, layout("Latency, ms", percentiles, scale), SETTINGS);

  const sweeps = runs
    .filter(({ sweep }) => sweep.length > 0)
    .map(({ sweep, style }) => ({
      x: sweep.map((row) => row.throughput_tps),
      y: sweep.map((row) => row.p99),
      mode: "lines+markers",
      hovertemplate: "%{x:.0f}/s: p99 %{y} ms",
      ...style,
    }));
  if (sweeps.length === 0) return;
  show(find("[data-plot=sweep]"), true);
  const rates = { title: { text: "operations a second" }, rangemode: "tozero" };
  plotly.react(find("[data-plot=sweep]"), sweeps, layout("p99 at rising load, ms", rates, {}), SETTINGS);
}

/** @param {{onTheme: (listener: () => void) => void}} shell */
export function start({ onTheme }) {
  document.addEventListener("refreshed", ({ target }) => target.id === "runs" && draw());
  onTheme(draw);
  // The type grows with the window.
  addEventListener("resize", draw);
  return draw();
}
