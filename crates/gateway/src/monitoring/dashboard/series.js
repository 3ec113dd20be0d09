// @ts-check
// The last five minutes of a metric, one value per second, in a fixed amount of memory.

/** Number of values, one per second. */
export const LENGTH = 300;
/** Snapshots do not arrive exactly once a second. Gaps shorter than this many seconds are filled with the next value. */
const MAX_FILLED = 4;

export class Series {
  #values = new Float64Array(LENGTH).fill(NaN);
  /** @type {number | null} */
  #last = null;

  /**
   * @param {number} second
   * @param {number} value
   */
  put(second, value) {
    if (this.#last !== null && second < this.#last) return;
    const missing = this.#last === null ? 0 : Math.min(second - this.#last - 1, LENGTH);
    for (let back = 1; back <= missing; back += 1) {
      this.#values[(second - back) % LENGTH] = missing < MAX_FILLED ? value : NaN;
    }
    this.#values[second % LENGTH] = value;
    this.#last = second;
  }

  /**
   * Adds the values up to the second `last` to `sums`. Seconds without a value in either stay unknown.
   * @param {Float64Array} sums
   * @param {number} last
   */
  addTo(sums, last) {
    if (this.#last === null) return;
    const first = last - LENGTH + 1;
    const to = Math.min(last, this.#last);
    for (let second = Math.max(first, this.#last - LENGTH + 1); second <= to; second += 1) {
      const value = this.#values[second % LENGTH];
      if (value !== value) continue;
      const sum = sums[second - first];
      sums[second - first] = sum === sum ? sum + value : value;
    }
  }
}

/**
 * Adds up several series, second by second, up to `last`.
 * @param {Series[]} series
 * @param {number} last
 */
export function sums(series, last) {
  const into = new Float64Array(LENGTH).fill(NaN);
  for (const one of series) one.addTo(into, last);
  return into;
}
