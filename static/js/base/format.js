/** Formats numbers, times and ballots for display. */

const wholeNumberFormat = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const timeFormat = new Intl.DateTimeFormat("en-GB", {
  hour: "2-digit", minute: "2-digit", second: "2-digit", hour12: false,
});
const dateFormat = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric" });

/** 12345 → "12,345" */
export const count = (value) => wholeNumberFormat.format(value);

// The thresholds below allow for rounding: with one decimal, 9.95 would already round to 10.0.

/** Format a rate with one decimal below ten and as a whole number above. Null gives a dash. */
export function rate(value) {
  if (value === null) return "–";
  return value > 0 && value < 9.95 ? value.toFixed(1) : wholeNumberFormat.format(value);
}

/** Format milliseconds to about three significant digits. A missing value gives a dash. */
export function millis(value) {
  if (value === null || value === undefined) return "–";
  if (value < 9.995) return value.toFixed(2);
  return value < 99.95 ? value.toFixed(1) : wholeNumberFormat.format(value);
}

/** [2, 5] → "(2, n5)"; round 0 means no ballot yet, and gives a dash. */
export const ballot = ([round, node]) => (round === 0 ? "–" : `(${round}, n${node})`);

/** UTC microseconds → local time of day. */
export const timeOfDay = (micros) => timeFormat.format(new Date(micros / 1000));

/**
 * Format a timestamp as the time of day, to the millisecond. The result is the seconds since `start` instead if
 * `source` is "sim" (a simulated run) or "judged" (a test run of an external program, such as a student's).
 */
export function moment(micros, source = "live", start = 0) {
  if (["sim", "judged"].includes(source)) return `${((micros - start) / 1e6).toFixed(3)} s`;
  return `${timeOfDay(micros)}.${String(Math.floor(micros / 1000) % 1000).padStart(3, "0")}`;
}

/** Playback speed: "1×", "1/100×", "2.5×". */
export function pace(speed) {
  if (speed >= 0.995) return `${speed.toFixed(speed < 9.95 ? 1 : 0).replace(".0", "")}×`;
  return `1/${count(1 / speed)}×`;
}

/** A length of time: "0.1 s", "12 s", "3 min", "5 h". */
export function age(seconds) {
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  return seconds < 7_200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3_600)} h`;
}

const DAY_S = 86_400;

/** How long ago a time (UTC microseconds) was: "12 s ago". After a day, the result is the date: "18 Dec 2026". */
export function ago(micros, now = Date.now()) {
  const seconds = now / 1e3 - micros / 1e6;
  return seconds < DAY_S ? `${age(seconds)} ago` : dateFormat.format(new Date(micros / 1e3));
}
