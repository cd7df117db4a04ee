/**
 * Remembers the bank's progress as this tab last saw it, across pages and sign-ins: restoring a backup rolls back the
 * site's sessions along with the bank.
 */

/** A state's run, incarnation and cluster watermarks. */
export function seen({ run, inc, clusters }) {
  const slots = Object.fromEntries(Object.values(clusters).map(({ id, watermark }) => [id, watermark]));
  return { run, inc, slots };
}

export class Past {
  /**
   * @param {string} bank the bank's id; several may have used this URL
   * @param {() => Storage} [storage] throws if the browser blocks it; then nothing is remembered
   */
  constructor(bank, storage = () => globalThis.sessionStorage) {
    this.key = `bank-seen-${bank}`;
    this.storage = storage;
  }

  /** Save the progress for the next page. */
  remember(what) {
    if (!what.run) return;
    try {
      this.storage().setItem(this.key, JSON.stringify(what));
    } catch (error) {
      console.info(`the next page begins without a past: ${error.message}`);
    }
  }

  /** What the page before this one had seen; null for the first. */
  recall() {
    try {
      return JSON.parse(this.storage().getItem(this.key) ?? "null");
    } catch (error) {
      console.info(`this page begins without a past: ${error.message}`);
      return null;
    }
  }
}
