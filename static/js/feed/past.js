/**
 * Remembers how far the bank's logs had advanced when this tab last saw them. The site uses this to warn the visitor if
 * an older backup has been restored since.
 *
 * The data is in sessionStorage rather than in the Django session, because restoring a backup rolls sessions back too.
 */

/**
 * The progress of a state. `run` is the id of the bank's current recording, and `inc` is
 * the bank's incarnation, which each reset increments. `slots` has each cluster's last chosen slot.
 */
export function progressOf({ run, inc, clusters }) {
  const slots = Object.fromEntries(Object.values(clusters).map(({ id, watermark }) => [id, watermark]));
  return { run, inc, slots };
}

export class Past {
  /**
   * @param {string} bank the bank's id, needed because different banks may have been served at this URL
   * @param {() => Storage} [storage] returns the storage; if the browser blocks it, nothing is remembered
   */
  constructor(bank, storage = () => globalThis.sessionStorage) {
    this.key = `bank-seen-${bank}`;
    this.storage = storage;
  }

  /** Save the progress for the next page. */
  remember(progress) {
    if (!progress.run) return;
    try {
      this.storage().setItem(this.key, JSON.stringify(progress));
    } catch (error) {
      console.info(`the bank's progress could not be saved: ${error.message}`);
    }
  }

  /** The progress that the previous page saved, or null if there is none. */
  recall() {
    try {
      return JSON.parse(this.storage().getItem(this.key) ?? "null");
    } catch (error) {
      console.info(`the bank's saved progress could not be read: ${error.message}`);
      return null;
    }
  }
}
