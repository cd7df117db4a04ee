/** The browser's storage, which may be full, switched off, or refused to a frame of another site. */

/**
 * @param {"localStorage" | "sessionStorage"} name
 * @param {(storage: Storage) => any} use
 * @returns what `use` returns, or null if the storage has failed. A page must work without it.
 */
export function withStorage(name, use) {
  try {
    return use(globalThis[name]);
  } catch (error) {
    console.info(`${name} cannot be used: ${error.message}`);
    return null;
  }
}
