/** Objects with private state, in frameworks that wrap their state in proxies. */

/** Does what Vue's `markRaw` does. A proxy cannot reach private fields, and would track the whole inner state. */
export function raw<T extends object>(object: T): T {
  return Object.defineProperty(object, "__v_skip", { value: true, configurable: true });
}
