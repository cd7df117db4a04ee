/** The page that compares benchmarks. It draws their latency curves with Plotly, which is loaded only if needed. */

import { colour, find, make, show } from "../base/dom.js";
import { read } from "../base/rest.js";

const HUES = ["--c1", "--c2", "--c3", "--c4", "--c5", "--c6"];
const DASHES = ["solid", "dash", "dot", "dashdot"];

function loadPlotly(address) {
  return new Promise((resolve, reject) => {
    const script = make("script", { src: address });
    script.addEventListener("load", () => resolve(globalThis.Plotly));
    script.addEventListener("error", () => reject(new Error("Plotly could not be loaded")));
    document.head.append(script);
  });
}

/** The title is part of the chart, so that exported images include it. */
function layout(title, xAxis, yAxis) {
  const textColour = colour("--text");
  const lineColour = colour("--line");
  const axisStyle = { gridcolor: lineColour, linecolor: lineColour, zerolinecolor: lineColour, automargin: true };
  return {
    title: { text: title, font: { size: 14 }, x: 0.01, xanchor: "left" }, showlegend: true,
    paper_bgcolor: colour("--surface"), plot_bgcolor: colour("--surface"), margin: { t: 40, r: 16, b: 50, l: 60 },
    font: { family: "Inter Variable, sans-serif", size: 13, color: textColour }, legend: { orientation: "h", y: -0.2 },
    xaxis: { ...axisStyle, ...xAxis }, yaxis: { ...axisStyle, ...yAxis }, height: 350,
  };
}

/** Map a percentile to 1 / (share of slower operations), so that p90, p99 and p99.9 are evenly spaced on a log axis. */
const axisPosition = (percentile) => 1 / Math.max(1e-4, 1 - Math.min(percentile, 99.99) / 100);

/** Whether median latencies differ so much that, on a linear scale, the fastest run would lie flat on the axis. */
function needsLogScale(runs) {
  const medians = runs.map((run) => run.result.latency_ms.p50).filter(Boolean);
  return Math.max(...medians) > 10 * Math.min(...medians);
}

/** @param {{onTheme: (listener: () => void) => void}} shell */
export async function start({ onTheme }) {
  const root = find("[data-compare]");
  const keys = root.dataset.compare.split(",").filter(Boolean);
  if (!keys.length) return;
  const titles = JSON.parse(root.dataset.titles);
  const runs = await Promise.all(keys.map((key) => read(`benchmarks/${key}/`)));
  const plotly = await loadPlotly(root.dataset.plotly);
  const settings = { responsive: true, displaylogo: false, showSendToCloud: false, toImageButtonOptions: { format: "png" } };

  // A sweep repeats the benchmark at rising load.
  const sweepRuns = runs.map((run, index) => ({ run, index })).filter(({ run }) => run.result.sweep?.length);
  show(find("[data-plot=sweep]").parentElement, sweepRuns.length > 0);

  function curveStyle(index) {
    return {
      line: { color: colour(HUES[index % HUES.length]), width: 2, dash: DASHES[index % DASHES.length] },
      marker: { color: colour(HUES[index % HUES.length]), size: 6 },
    };
  }

  function draw() {
    const curves = runs.map((run, index) => ({
      x: run.result.distribution.map(([percentile]) => axisPosition(percentile)),
      y: run.result.distribution.map(([, ms]) => ms),
      text: run.result.distribution.map(([percentile]) => `p${percentile}`),
      hovertemplate: "%{text}: %{y} ms", name: titles[index], mode: "lines", ...curveStyle(index),
    }));
    plotly.react(find("[data-plot=distribution]"), curves, layout(
      "Latency by percentile",
      { type: "log", tickvals: [1, 2, 10, 100, 1000, 10000],
        ticktext: ["min", "p50", "p90", "p99", "p99.9", "p99.99"] },
      needsLogScale(runs) ? { title: { text: "ms (log scale)" }, type: "log" }
        : { title: { text: "ms" }, rangemode: "tozero" },
    ), settings);
    if (!sweepRuns.length) return;
    plotly.react(find("[data-plot=sweep]"), sweepRuns.map(({ run, index }) => ({
      x: run.result.sweep.map((row) => row.throughput_tps), y: run.result.sweep.map((row) => row.p99),
      name: titles[index], mode: "lines+markers", hovertemplate: "%{x:.0f}/s: p99 %{y} ms", ...curveStyle(index),
    })), layout(
      "Latency at rising load",
      { title: { text: "ops/s" }, rangemode: "tozero" },
      { title: { text: "p99, ms" }, rangemode: "tozero" },
    ), settings);
  }
  draw();
  onTheme(draw);
}
