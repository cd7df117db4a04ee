/** The legend of a uPlot chart. */

/**
 * uPlot hooks that make the legend show the data row `restingRow()`, not dashes, while the pointer is off the plot.
 */
export function legendHooks(restingRow) {
  const show = (plot) => {
    const row = restingRow();
    const isPointerOff = (plot.cursor.left ?? -1) < 0;
    if (row >= 0 && isPointerOff) plot.setLegend({ idx: row });
  };
  return { setCursor: [show], draw: [show] };
}
