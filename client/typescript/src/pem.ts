/** Certificates and keys, given as the path of a PEM file or as PEM text. */
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { AnnalsError } from "./errors.js";
import { shown } from "./secrets.js";

/** The value of `ca`, `cert` or `key`. A closure keeps it out of `util.inspect` and JSON. */
export interface Pem {
  /** What errors call it. */
  name: string;
  /** Returns the text, or the current contents of the file. */
  read(): Buffer;
}

const BEGIN = "-----BEGIN ";
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----/gs;
const LINE_BREAK = /\\+[nrt]?|\s/g;

export function isPemText(value: unknown): boolean {
  return typeof value === "string" && value.includes(BEGIN);
}

export function pem(setting: string, value: string): Pem {
  const name = `${setting} ${isPemText(value) ? "(PEM text)" : shown(value)}`;
  if (isPemText(value)) {
    const text = normalized(name, value);
    return { name, read: () => text };
  }
  const path = resolve(value);
  const read = () => {
    try {
      return readFileSync(path);
    } catch (error) {
      // The rest of the error quotes the path.
      throw unreadable(name, Object(error).code);
    }
  };
  return { name, read };
}

/** Drops what surrounds the blocks, and restores the line breaks that a platform has escaped or replaced. */
function normalized(name: string, text: string): Buffer {
  const blocks = [...text.matchAll(BLOCK)].map(([, label, body]) => {
    return `${BEGIN}${label}-----\n${body.replace(LINE_BREAK, "").replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;
  });
  if (blocks.length !== text.split(BEGIN).length - 1) throw unreadable(name, "a block is truncated or corrupt");
  return Buffer.from(blocks.join(""));
}

function unreadable(name: string, reason: string): AnnalsError {
  const hint = "give the path of a PEM file, or PEM text with its BEGIN and END lines";
  return new AnnalsError("incorrect", "CONFIG", `cannot read ${name}: ${reason}`, { hint });
}
