/** Waiting for an argument. */

/** Stands for an argument that is not known yet. A hook or a watched value that gets it reads nothing, and is `loading`. */
export const skip: unique symbol = Symbol("skip");
export type Skip = typeof skip;

/** Whether no argument is `skip`. */
export function isKnown<T>(values: readonly (T | Skip)[]): values is readonly T[] {
  return !values.includes(skip);
}
