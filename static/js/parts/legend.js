/** The legend of a uPlot chart. */

/**
 * uPlot hooks that make the legend show the data row `rowOf()`, instead of dashes, while the pointer is off the plot.
 */
export function legendHooks(rowOf) {
  const show = (plot) => {
    const row = rowOf();
    if (row >= 0 && (plot.cursor.left ?? -1) < 0) plot.setLegend({ idx: row });
  };
  return { setCursor: [show], draw: [show] };
}
