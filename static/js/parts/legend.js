/** The legend of a uPlot chart. */

/** Hooks of a plot: when the pointer is off it, the legend shows the row `rowOf()` instead of dashes. */
export function legendHooks(rowOf) {
  const show = (plot) => {
    const row = rowOf();
    if (row >= 0 && (plot.cursor.left ?? -1) < 0) plot.setLegend({ idx: row });
  };
  return { setCursor: [show], draw: [show] };
}
