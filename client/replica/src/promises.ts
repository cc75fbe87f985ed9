/** Results for the application that cannot disturb the replica. */

/** A promise that is settled from outside. Its rejection need not be handled. */
export class Deferred<T> {
  resolve!: (value: T | Promise<T>) => void;
  reject!: (error: unknown) => void;
  readonly promise: Promise<T>;

  constructor() {
    this.promise = new Promise((resolve, reject) => ([this.resolve, this.reject] = [resolve, reject]));
    this.promise.catch(() => {});
  }
}

/** Calls the application. An exception is reported as uncaught, and the result is then `undefined`. */
export function guarded<T>(callback: () => T): T | undefined {
  try {
    return callback();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/** Waits for a promise, but at most `ms`. */
export function within(ms: number, promise: Promise<void>): Promise<void> {
  let timer: ReturnType<typeof setTimeout>;
  const timeout = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms)));
  return Promise.race([promise, timeout]).finally(() => clearTimeout(timer));
}
