/** Loads the WebAssembly module, and calls it on bytes. */
import { AnnalsError } from "annalsdb/browser";
import { download } from "#download";
import type { WasmSource } from "../api.js";

interface Exports {
  memory: WebAssembly.Memory;
  input(length: number): number;
  output(): number;
  handle(): number;
  follow(): number;
  panic_message(): number;
}

const HINT = "serve the file annalsdb-replica/annals.wasm, and pass its URL as the option wasm; "
  + 'with Vite, get the URL from: import wasm from "annalsdb-replica/annals.wasm?url"';

let bundled: Promise<WebAssembly.Module> | undefined;

/** Compiles the engine. The one in this package is compiled once. */
export async function compile(source?: WasmSource): Promise<WebAssembly.Module> {
  try {
    if (source instanceof WebAssembly.Module) return source as WebAssembly.Module;
    if (source === undefined) return await (bundled ??= download(bundledUrl()));
    if (typeof source === "string" || source instanceof URL) return await download(source);
    return await WebAssembly.compile(source as BufferSource);
  } catch (cause) {
    bundled = undefined;
    const message = `cannot load the WebAssembly engine: ${(cause as Error).message}`;
    throw Object.assign(new AnnalsError("unavailable", "CONFIG", message, { hint: HINT }), { cause });
  }
}

/** Vite 7's development server moves the code of a dependency into its cache, and leaves the other files in the package. */
function bundledUrl(): string {
  const { href } = new URL("../annals.wasm", import.meta.url);
  return href.replace("/node_modules/.vite/annals.wasm", "/node_modules/annalsdb-replica/dist/annals.wasm");
}

/** One instance of the engine, with its own memory. */
export class Instance {
  private constructor(private readonly exports: Exports) {}

  static async of(module: WebAssembly.Module): Promise<Instance> {
    return new Instance((await WebAssembly.instantiate(module)).exports as unknown as Exports);
  }

  get memoryBytes(): number {
    return this.exports.memory.buffer.byteLength;
  }

  /** Runs an entry point on the concatenation of `parts`. If this throws, the instance must not be used again. */
  call(entry: "handle" | "follow", ...parts: Uint8Array[]): Uint8Array {
    const { exports } = this;
    try {
      let at = exports.input(parts.reduce((sum, { length }) => sum + length, 0)) >>> 0;
      for (const part of parts) {
        new Uint8Array(exports.memory.buffer).set(part, at);
        at += part.length;
      }
      return this.#output(exports[entry]());
    } catch (cause) {
      const message = `the WebAssembly engine failed: ${this.#panicMessage() || (cause as Error).message}`;
      throw Object.assign(new AnnalsError("fault", "INTERNAL", message, { hint: "report this as a bug" }), { cause });
    }
  }

  #output(length: number): Uint8Array {
    const at = this.exports.output() >>> 0;
    return new Uint8Array(this.exports.memory.buffer, at, length >>> 0).slice();
  }

  #panicMessage(): string {
    try {
      return new TextDecoder().decode(this.#output(this.exports.panic_message()));
    } catch {
      return "";
    }
  }
}
