// What the caller's grants allow. This only explains disabled controls; the server decides.
import type { Caller } from "../api/types.ts";

const RANK = { none: 0, reader: 1, writer: 2, admin: 3 };

function grantsFor({ grants }: Caller, database: string): Caller["grants"] {
  const matches = (name: string) => (name.endsWith("*") ? database.startsWith(name.slice(0, -1)) : name === database);
  return grants.filter(({ databases }) => databases.length === 0 || databases.some(matches));
}

/** Why the caller cannot act in this role, if that is so. */
export function missingRole(caller: Caller, database: string, role: "writer" | "admin"): string | undefined {
  if (grantsFor(caller, database).some((grant) => RANK[grant.role] >= RANK[role])) return undefined;
  return `This needs the role ${role} for ${database}, which ${caller.principal} does not have.`;
}

export const hasPolicy = (caller: Caller, database: string): boolean =>
  grantsFor(caller, database).some(({ policy }) => policy !== null);

export const canListAll = ({ grants }: Caller): boolean =>
  grants.some(({ role, databases }) => role !== "none" && (databases.length === 0 || databases.includes("*")));
