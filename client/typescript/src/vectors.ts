/** Vectors for the query functions `cosine`, `dot` and `l2`: bytes that hold little-endian float32. */

/**
 * Packs numbers as a vector, rounded to float32. Throws a `RangeError` if there are none, or if one is NaN, infinite or too
 * large for float32.
 */
export function vector(values: readonly number[] | Float32Array | Float64Array): Uint8Array {
  if (!Array.isArray(values) && !/^Float(32|64)Array$/.test(className(values))) {
    throw new TypeError(`a vector is an array of numbers, a Float32Array or a Float64Array, not ${className(values)}`);
  }
  if (!values.length) throw new RangeError("a vector cannot be empty");
  const view = new DataView(new ArrayBuffer(values.length * 4));
  for (let i = 0; i < values.length; i++) view.setFloat32(i * 4, finite(values[i], i), true);
  return new Uint8Array(view.buffer);
}

/** Unpacks a vector. Throws a `RangeError` for bytes that {@link vector} cannot have returned. */
export function floats(data: Uint8Array): Float32Array {
  if (className(data) !== "Uint8Array") throw new TypeError(`a packed vector is a Uint8Array, not ${className(data)}`);
  if (!data.length) throw new RangeError("a vector cannot be empty");
  if (data.length % 4) throw new RangeError(`the length of a vector must be a multiple of 4 bytes, but it is ${data.length}`);
  const view = new DataView(data.buffer, data.byteOffset, data.length);
  return new Float32Array(data.length / 4).map((_, i) => finite(view.getFloat32(i * 4, true), i));
}

function finite(x: unknown, index: number): number {
  if (typeof x !== "number") {
    throw new TypeError(`a vector has one dimension of numbers, but element ${index} has the type ${className(x)}`);
  }
  if (Number.isFinite(Math.fround(x))) return x;
  throw new RangeError(`element ${index} of the vector is ${x}, which is not a finite float32`);
}

/** Unlike `instanceof`, this also recognizes an object of another realm. */
function className(x: unknown): string {
  return Object.prototype.toString.call(x).slice(8, -1);
}
