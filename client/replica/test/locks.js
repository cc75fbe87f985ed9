// The part of the Web Locks API that a replica uses, within one process. All locks are exclusive.

export class Locks {
  /** By name: the holder, followed by those that wait. */
  #queues = new Map();

  async query() {
    return { held: [...this.#queues].filter(([, queue]) => queue.length).map(([name]) => ({ name })) };
  }

  request(name, { steal, signal }, callback) {
    const queue = this.#queues.get(name) ?? [];
    this.#queues.set(name, queue);
    return new Promise((resolve, reject) => {
      const leave = () => {
        const at = queue.indexOf(request);
        if (at >= 0) queue.splice(at, 1);
        if (at === 0) queue[0]?.grant();
      };
      const grant = () => setImmediate(() => Promise.resolve(callback()).then(resolve, reject).finally(leave));
      const request = { reject, grant };
      signal?.addEventListener("abort", () => queue.indexOf(request) > 0 && reject(leave() ?? signal.reason));
      if (steal) queue.splice(0, 1, request)[0]?.reject(new DOMException("stolen", "AbortError"));
      else queue.push(request);
      if (queue[0] === request) request.grant();
    });
  }
}
