/** The argument of the function that `runTransaction` runs. */
import type { Attempt } from "./attempt.js";
import * as encode from "./encode.js";
import { AnnalsError } from "./errors.js";
import { QueryService, type SpeculateResponse } from "./generated/annals/v1/query_pb.js";
import type { Checked, Schema, Untyped } from "./schema.js";
import { uncommittedReport, type Report } from "./transactions.js";
import type { TxData } from "./values.js";
import { View, type Context } from "./view.js";

/**
 * One snapshot of a database, plus the writes made through this object. Reads run one at a time, and a failed read aborts
 * the transaction. `explain` and `speculate` are not supported. After the function has ended, only `report` is usable.
 */
export class SerializableTransaction<S extends Schema = Untyped> extends View {
  /** @internal */
  declare protected readonly context: Context & { attempt: Attempt };

  /** The report of the commit, with the final ids. It is unset until then, and if nothing was written. */
  get report(): Report | undefined {
    return this.context.attempt.report;
  }

  /** Buffers a write, which later reads see. The server validates it with the next read or the commit. */
  transact<D>(data: Checked<S, D>): void {
    this.context.attempt.write(encode.transaction(data as TxData));
  }

  /** Returns one report of all writes so far. The ids of new entities are valid only within this transaction. */
  async preview(): Promise<Report> {
    if (!this.context.attempt.writeCount) {
      const hint = "call tx.transact(...) first";
      throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "the transaction has no writes to preview", { hint });
    }
    const { reports } = await this.unaryRead<SpeculateResponse>(QueryService.method.speculate, {});
    return uncommittedReport(reports.at(-1));
  }
}
