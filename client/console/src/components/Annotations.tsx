import { formatInstant } from "../model/format.ts";
import type { Transaction } from "../model/transactions.ts";
import { plain } from "../model/value.ts";
import { useDatabase, useHasPolicy } from "../state/database.ts";
import { AttributeName } from "./Changes.tsx";
import { ValueView } from "./Value.tsx";

const MAX_SUMMARY_LENGTH = 200;

/** It has the milliseconds, so that entering it as a time selects this transaction. */
export function CommitTime({ transaction: { instant } }: { transaction: Transaction }) {
  return (
    instant && (
      <time className="instant" dateTime={instant}>
        {formatInstant(instant)}
      </time>
    )
  );
}

/** Who made a transaction and why, as one line of text. */
export function summary({ principal, annotations }: Transaction): string {
  const texts = [principal, ...annotations.map(([, value]) => plain(value))];
  return texts.filter(Boolean).join(" · ").slice(0, MAX_SUMMARY_LENGTH);
}

export function Annotations({ transaction }: { transaction: Transaction }) {
  const { schema } = useDatabase();
  return (
    <dl className="facts">
      <dt>Committed</dt>
      <dd>
        <CommitTime transaction={transaction} />
      </dd>
      <dt>Principal</dt>
      <dd>{transaction.principal ?? <NoPrincipal />}</dd>
      {transaction.annotations.flatMap(([ident, value]) => [
        <dt key={`name ${ident}`}>
          <AttributeName ident={ident} />
        </dt>,
        <dd key={`value ${ident}`}>
          <ValueView value={value} type={schema.byIdent.get(ident)?.type} />
        </dd>,
      ])}
    </dl>
  );
}

function NoPrincipal() {
  const [{ schema }, hasPolicy] = [useDatabase(), useHasPolicy()];
  if (hasPolicy && schema.byIdent.has("annals/principal")) {
    return <span className="muted">None is visible. A policy may hide it from you.</span>;
  }
  return (
    <span className="muted" title="A database records it once it has the attribute :annals/principal">
      Not recorded
    </span>
  );
}
