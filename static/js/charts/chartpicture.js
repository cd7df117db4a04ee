/** A chart as a standalone image, with title, legend and units. */

/** Sizes in CSS pixels. A swatch is the short coloured line before a legend label. */
const HEADER_PX = 72;
const FOOTER_PX = 26;
const MARGIN = 16;
const SWATCH_PX = 18;

/**
 * Draw a chart with title, legend and units on a new canvas.
 *
 * @param {(width: number, height: number) => HTMLCanvasElement} createCanvas
 * @param {HTMLCanvasElement} chart
 * @param {{title: string, note: string, x: string, lines: [string, string][]}} captions `note` describes
 *   what was measured, `x` labels the horizontal axis, and `lines` holds the legend's labels and colours.
 * @param {{ground: string, text: string, muted: string, font: string, ratio: number}} style the background and text
 *   colours, the font, and the device pixel ratio
 * @returns {HTMLCanvasElement}
 */
export function pictureOf(createCanvas, chart, captions, style) {
  const { ratio } = style;
  const picture = createCanvas(chart.width, chart.height + (HEADER_PX + FOOTER_PX) * ratio);
  const context = picture.getContext("2d");
  // Draws a text and returns its width.
  const drawText = (text, x, y, size, colour, weight = 400) => {
    context.fillStyle = colour;
    context.font = `${weight} ${size * ratio}px ${style.font}`;
    context.fillText(text, x * ratio, y * ratio, picture.width - 2 * MARGIN * ratio);
    return context.measureText(text).width / ratio;
  };
  context.fillStyle = style.ground;
  context.fillRect(0, 0, picture.width, picture.height);
  drawText(captions.title, MARGIN, 22, 15, style.text, 650);
  drawText(captions.note, MARGIN, 40, 12, style.muted);
  let x = MARGIN;
  for (const [label, colour] of captions.lines) {
    context.fillStyle = colour;
    context.fillRect(x * ratio, 55 * ratio, SWATCH_PX * ratio, 3 * ratio);
    x += SWATCH_PX + 6;
    x += drawText(label, x, 61, 12, style.text) + MARGIN;
  }
  context.drawImage(chart, 0, HEADER_PX * ratio);
  drawText(captions.x, MARGIN, HEADER_PX + chart.height / ratio + 16, 12, style.muted);
  return picture;
}
