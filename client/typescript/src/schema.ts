/** Checks transactions against the module that `annals schema types` generates. Nothing here checks at run time. */
import { add, call, cas, lookup, patch, retract, retractEntity } from "./forms.js";
import type { Edn, EntityMap, InputObject, Value } from "./values.js";

/** The part of a generated `Schema` that databases, sessions and replicas use. */
export interface Schema {
  /** An entity in a transaction. */
  map: unknown;
  /** An element of a transaction. */
  form: unknown;
}

/** The default {@link Schema}, which accepts any attribute and value. */
export interface Untyped {
  map: EntityMap;
  form: EntityMap | InputObject | readonly Value[] | Edn;
}

/** All of a generated `Schema`. */
export interface GeneratedSchema extends Schema {
  /** Identifies an entity. */
  ref: unknown;
  /** One value of each attribute. */
  values: unknown;
  /** The attributes with cardinality one. */
  single: string;
  lookup: readonly [attribute: string, value: unknown];
  /** The arguments of each transaction function. */
  functions: unknown;
}

declare const checked: unique symbol;

/** An operation that was checked against `S`. */
export type Operation<S> = readonly Value[] & { readonly [checked]: S };

/** A transaction of the schema `S`. */
export type Forms<S extends Schema> = readonly S["form"][] | Edn;

/**
 * The type of a parameter for which `D` is inferred: `T`, unless `D` has an attribute that `S` lacks. The compiler itself
 * finds those only in an object literal that is passed directly, and not in a variable or in the result of `map`.
 */
export type Exact<S extends Schema, T, D> = [S] extends [GeneratedSchema]
  ? [D] extends [never] ? D
    : [UnknownKeys<S, D>] extends [never] ? T
    : T & { "unknown attribute": UnknownKeys<S, D> }
  : T;

/** A parameter for a transaction of the schema `S`. By default, it is `TxData`. */
export type Checked<S extends Schema, D> = Exact<S, Forms<S>, D>;

/** Descends through six arrays and maps. A key without a slash may be a member of a class such as `Date`. */
type UnknownKeys<S extends Schema, D, Path extends 0[] = []> = Path["length"] extends 6 ? never
  : D extends Operation<unknown> | string | number | bigint | boolean | null | undefined ? never
  : D extends readonly (infer Item)[] | ReadonlySet<infer Item> ? UnknownKeys<S, Item, [...Path, 0]>
  : Missing<S, Attributes<D>> | UnknownKeys<S, D[Attributes<D>], [...Path, 0]>;

type Attributes<D> = keyof D & `${string}/${string}`;

/** With `S` on the right of an `extends`, as in `Exclude`, a typed handle would not be assignable to an untyped one. */
type Missing<S extends Schema, A> = A extends string ? (Required<S["map"]> extends Record<A, unknown> ? never : A) : never;

/** The entity of an operation, which can also be a result with a `db/id`. */
export type Target<S extends GeneratedSchema> = S["ref"] | { readonly "db/id": number | bigint };

/** The values of a patch. */
export type Patch<S extends GeneratedSchema> = { [A in keyof S["values"] & keyof S["map"]]?: S["map"][A] | null };

/** The builders of transaction data, restricted to a schema. */
export interface Operations<S extends GeneratedSchema> {
  add: <A extends keyof S["values"]>(entity: Target<S>, attribute: A, value: S["values"][A]) => Operation<S>;
  retract: <A extends keyof S["values"]>(entity: Target<S>, attribute: A, ...value: [] | [S["values"][A]]) => Operation<S>;
  retractEntity: (entity: Target<S>) => Operation<S>;
  cas: <A extends S["single"] & keyof S["values"]>(
    entity: Target<S>, attribute: A, old: S["values"][A] | null, next: S["values"][A],
  ) => Operation<S>;
  patch: <D>(entity: Target<S>, attributes: Exact<S, Patch<S>, D>) => Operation<S>;
  call: <F extends keyof S["functions"]>(name: F, ...args: S["functions"][F] & unknown[]) => Operation<S>;
  lookup: (...pair: S["lookup"]) => S["lookup"];
}

/** Returns the usual builders with the types of a schema. A generated module exports them. */
export function operations<S extends GeneratedSchema>(): Operations<S> {
  return { add, call, cas, lookup, patch, retract, retractEntity } as unknown as Operations<S>;
}
