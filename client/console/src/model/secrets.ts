// Recognizes credentials, so that they never name or describe an entity. Only a policy restricts access to them.
import type { Attribute } from "./schema.ts";

const SECRET_NAME =
  /pass-?(word|wd|phrase|code|hash)|^(pass|pin)$|(^|-)(pwd?|secret|token|salt|credential|t?otp|(api|access|private|session)-?key)s?(-|$)/;
/** A long run of ASCII characters without a space or an `@`. */
const OPAQUE_VALUE = /^[!-?A-~]{20,}$/;

export function isSecret({ name }: Attribute): boolean {
  const words = name.replace(/([a-z])([A-Z])/g, "$1-$2").replace(/[^a-z]+/gi, "-");
  return SECRET_NAME.test(words.toLowerCase());
}

/** Whether a value looks like a hash or a token, whatever the name of its attribute. */
export const isOpaque = (text: string): boolean => OPAQUE_VALUE.test(text);
