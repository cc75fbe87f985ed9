/** Callbacks that cannot disturb their caller. */

/** A set of callbacks. An exception in one of them is reported as uncaught, after the others have run. */
export class Listeners {
  readonly #all = new Set<{ listener: () => void }>();

  /** Returns a function that removes the listener. */
  add(listener: () => void): () => void {
    const entry = { listener };
    this.#all.add(entry);
    return () => void this.#all.delete(entry);
  }

  notify(): void {
    for (const entry of [...this.#all]) {
      try {
        if (this.#all.has(entry)) entry.listener();
      } catch (error) {
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}
