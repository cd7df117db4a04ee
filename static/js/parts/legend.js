/** The legend of a uPlot chart. */

/** When the pointer is off the plot, show the values of `row` instead of dashes. */
export function showRow(plot, row) {
  if (row >= 0 && (plot.cursor.left ?? -1) < 0) plot.setLegend({ idx: row });
}
