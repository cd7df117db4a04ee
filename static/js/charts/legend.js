/** The legend of a uPlot chart. */

/**
 * While the pointer is off the plot, uPlot's legend shows dashes. These hooks make it show a row of data instead.
 * `defaultRowIndex` returns that row's index, or -1 for none.
 */
export function legendHooks(defaultRowIndex) {
  const showDefaultRow = (plot) => {
    const row = defaultRowIndex();
    const isPointerOff = (plot.cursor.left ?? -1) < 0;
    if (row >= 0 && isPointerOff) plot.setLegend({ idx: row });
  };
  return { setCursor: [showDefaultRow], draw: [showDefaultRow] };
}
