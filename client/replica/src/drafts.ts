/** Drafts: shared work in progress, stored as ordinary data. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { AnnalsError, type EntityMap } from "annalsdb/browser";
import { encode, equal } from "annalsdb/internal";
import type { Draft, Edit, Replica, Scope, Transaction } from "./api.js";
import { DRAFT_PATTERN } from "./draft-schema.js";
import type { Driver } from "./driver.js";
import type { Command } from "./engine/machine.js";
import type { DraftCommandSchema, Edit as EditMessage } from "./generated/annals/replica/v1/replica_pb.js";
import { editOf } from "./rejections.js";
import { LocalView } from "./views.js";

const BY_NAME = "[:find ?draft :in $ ?name :where [?draft :draft/name ?name]]";

export class LocalDraft extends LocalView implements Draft {
  constructor(
    driver: Driver,
    private readonly replica: Replica,
    readonly name: string,
  ) {
    if (typeof name !== "string" || !name) throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "a draft needs a name");
    super(driver, { draft: name });
  }

  scope(): Scope {
    return this.replica.scope(BY_NAME, [this.name], DRAFT_PATTERN);
  }

  create(attributes: EntityMap = {}): Transaction {
    return this.enqueue((txId) => this.#input({ case: "create", value: encode.value(attributes) }, txId));
  }

  diff(): Edit[] {
    return this.#diff().map(editOf);
  }

  remove(removed: readonly Edit[]): Transaction {
    const current = this.#diff().map((message) => ({ message, edit: editOf(message) }));
    // The engine rejects an empty edit like any other that the draft does not have.
    const edits = removed.map((it) => current.find(({ edit }) => equal(edit, it))?.message ?? {});
    return this.enqueue((txId) => this.#input({ case: "remove", value: { edits } }, txId));
  }

  commit(): Transaction {
    return this.enqueue((txId) => this.#input({ case: "commit", value: {} }, txId));
  }

  discard(): Transaction {
    return this.enqueue((txId) => this.#input({ case: "discard", value: {} }, txId));
  }

  #diff(): EditMessage[] {
    return this.driver.call(this.#input({ case: "diff", value: {} })).edits;
  }

  #input(command: Init<typeof DraftCommandSchema>["command"], txId?: Uint8Array): Command {
    return { case: "draft", value: { name: this.name, txId, command } };
  }
}
