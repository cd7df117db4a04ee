/** A chart as a standalone image, with title, legend and units. */

/** Sizes in CSS pixels: the space above and below the chart, the margin, and the width of a legend line. */
const HEAD = 72;
const FOOT = 26;
const MARGIN = 16;
const SWATCH = 18;

/**
 * Draw a chart with title, legend and units on a new canvas.
 *
 * @param {(width: number, height: number) => HTMLCanvasElement} create
 * @param {HTMLCanvasElement} chart
 * @param {{title: string, note: string, x: string, lines: [string, string][]}} words the captions. `note` describes
 *   what was measured, `x` labels the horizontal axis, and `lines` holds the legend's labels and colours.
 * @param {{ground: string, text: string, muted: string, font: string, ratio: number}} look the background and text
 *   colours, the font, and the device pixel ratio
 * @returns {HTMLCanvasElement}
 */
export function pictureOf(create, chart, words, look) {
  const { ratio } = look;
  const picture = create(chart.width, chart.height + (HEAD + FOOT) * ratio);
  const context = picture.getContext("2d");
  const write = (text, x, y, size, colour, weight = 400) => {
    context.fillStyle = colour;
    context.font = `${weight} ${size * ratio}px ${look.font}`;
    context.fillText(text, x * ratio, y * ratio, picture.width - 2 * MARGIN * ratio);
    return context.measureText(text).width / ratio;
  };
  context.fillStyle = look.ground;
  context.fillRect(0, 0, picture.width, picture.height);
  write(words.title, MARGIN, 22, 15, look.text, 650);
  write(words.note, MARGIN, 40, 12, look.muted);
  let x = MARGIN;
  for (const [label, colour] of words.lines) {
    context.fillStyle = colour;
    context.fillRect(x * ratio, 55 * ratio, SWATCH * ratio, 3 * ratio);
    x += SWATCH + 6;
    x += write(label, x, 61, 12, look.text) + MARGIN;
  }
  context.drawImage(chart, 0, HEAD * ratio);
  write(words.x, MARGIN, HEAD + chart.height / ratio + 16, 12, look.muted);
  return picture;
}
