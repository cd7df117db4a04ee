/**
 * Compare two ballots `[round, node]`. The result is negative if `a` is lower, zero if they are equal, else positive.
 */
export function compareBallots(a, b) {
  return a[0] - b[0] || a[1] - b[1];
}
