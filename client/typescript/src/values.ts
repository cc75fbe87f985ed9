/** The value types that JavaScript has no class for. */
import { invalid } from "./errors.js";

/** A value that is identified by its text. Subclasses declare a brand so that their types are distinct. */
abstract class Textual {
  constructor(readonly text: string) {}
  toString(): string {
    return this.text;
  }
  toJSON(): string {
    return this.text;
  }
}

/** A keyword, without its colon. */
export class Keyword extends Textual {
  declare private readonly brand: never;
}

/** A symbol. */
export class Sym extends Textual {
  declare private readonly brand: never;
}

/** A value of a `uri` attribute. */
export class Uri extends Textual {
  declare private readonly brand: never;
}

/** An exact decimal number such as `"9.50"`. For arithmetic, pass its text to a decimal library. */
export class Decimal extends Textual {
  declare private readonly brand: never;
}

/** A value of a `bigint` attribute, as digits. A plain `bigint` also works, unless it has between 54 and 64 bits. */
export class BigInteger extends Textual {
  declare private readonly brand: never;
}

/** EDN text for the server to parse, such as rules or a whole transaction. Never build it from user input. */
export class Edn extends Textual {
  declare private readonly brand: never;
}

/** A UUID in its usual notation. */
export class Uuid extends Textual {
  declare private readonly brand: never;
  constructor(text: string) {
    if (!/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text)) throw invalid(TypeError, `"${text}" is not a UUID`);
    super(text.toLowerCase());
  }
}

/** The EDN form `#tag value`. */
export class Tagged {
  constructor(
    readonly tag: string,
    readonly value: Value,
  ) {}
}

/** Returns a keyword to use as a value. Object keys and attribute parameters need only a string. */
export const kw = (name: string | Keyword): Keyword => (name instanceof Keyword ? name : new Keyword(name));

/** Any value. Longs and entity ids are numbers where that is exact, and bigints otherwise. */
export type Value =
  | null | boolean | number | bigint | string | Date | Uint8Array
  | Keyword | Sym | Uri | Decimal | BigInteger | Uuid | Edn | Tagged
  | readonly Value[] | ReadonlySet<Value> | ReadonlyMap<Value, Value> | EntityMap;

/** A map whose keys are keywords. Properties that are `undefined` are omitted. */
export interface EntityMap {
  readonly [attribute: string]: Value | undefined;
}

/** An {@link EntityMap} whose type may be an `interface`. Its values are checked when it is encoded. */
export interface InputObject {
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- no other index signature accepts an interface
  readonly [attribute: string]: any;
  /** Excludes a promise that was not awaited. */
  readonly then?: never;
}

/** A value that is passed to the library. */
export type Input = Value | InputObject;

/**
 * An entity id, an ident, a lookup ref `[attribute, value]`, or a result with a `db/id`. In transaction data a string is a
 * tempid.
 */
export type Entity =
  | number | bigint | string | Keyword | Edn
  | readonly [attribute: string | Keyword, value: Value] | { readonly "db/id": number | bigint };

/** A transaction: entity maps and operations such as `add(...)`. */
export type TxData = readonly (EntityMap | InputObject | readonly Value[] | Edn)[] | Edn;
