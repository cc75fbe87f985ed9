/** The keys of the methods that `using` calls. Where they are not built in, as in Safari, bundlers use these. */
/// <reference lib="esnext.disposable" preserve="true" />

export const dispose: typeof Symbol.dispose = Symbol.dispose ?? Symbol.for("Symbol.dispose");
export const asyncDispose: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");
