/** Drafts: shared work in progress, stored as ordinary data. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { AnnalsError, type EntityMap } from "annalsdb/browser";
import { encode } from "annalsdb/internal";
import type { Draft, Edit, Replica, Scope, Transaction } from "./api.js";
import { DRAFT_PATTERN } from "./draft-schema.js";
import type { Driver } from "./driver.js";
import type { Command } from "./engine/machine.js";
import type { DraftCommandSchema } from "./generated/annals/replica/v1/replica_pb.js";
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
    return this.driver.call(this.#input({ case: "diff", value: {} })).edits.map(editOf);
  }

  commit(): Transaction {
    return this.enqueue((txId) => this.#input({ case: "commit", value: {} }, txId));
  }

  discard(): Transaction {
    return this.enqueue((txId) => this.#input({ case: "discard", value: {} }, txId));
  }

  #input(command: Init<typeof DraftCommandSchema>["command"], txId?: Uint8Array): Command {
    return { case: "draft", value: { name: this.name, txId, command } };
  }
}
