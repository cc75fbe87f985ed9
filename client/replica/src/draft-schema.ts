/** What a database and a scope need for drafts. */
import { Edn } from "annalsdb/browser";

/** The transaction that installs the attributes of drafts. Commit it once in each database that uses them. */
export const DRAFT_SCHEMA: Edn = new Edn(`
[{:db/ident :draft/name
  :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/value :db/noHistory true
  :db/doc "The name of a draft"}
 {:db/ident :draft/revision
  :db/valueType :db.type/uuid :db/cardinality :db.cardinality/one :db/unique :db.unique/value :db/noHistory true
  :db/doc "The id of the transaction that last changed a draft"}
 {:db/ident :draft/edits
  :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true :db/noHistory true
  :db/doc "The edits of a draft"}
 {:db/ident :draft.edit/key
  :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity :db/noHistory true
  :db/doc "A hash of the draft and of what the edit changes"}
 {:db/ident :draft.edit/change
  :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/noHistory true
  :db/doc "The edit as EDN: [entity attribute base value]"}]`);

/** The pattern that a scope needs to hold the edits of the drafts that it finds. */
export const DRAFT_PATTERN = "[:draft/edits]";
