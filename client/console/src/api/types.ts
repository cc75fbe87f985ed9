// The responses that the console reads. docs/openapi.json describes them.
import type { Value } from "../model/value.ts";

export interface Caller {
  principal: string;
  grants: { role: "none" | "reader" | "writer" | "admin"; databases: string[]; policy: object | null }[];
}

export interface DatabaseInfo {
  name: string;
  t: number;
  incarnation: string;
  keep_history: boolean;
}

export interface Column {
  name: string;
  type: string | null;
}

export interface Page<T> {
  t: number | null;
  columns: Column[];
  result: T;
  next?: string | null;
  /** The token of a serializable transaction. */
  transaction?: string;
}

export type DatomRow = [e: Value, a: Value, v: Value, tx: Value, added: boolean];

export interface LogEntry {
  t: number;
  datoms: DatomRow[];
}

export interface Report {
  t: number;
  datoms: DatomRow[];
  replayed?: boolean;
  tempids: Record<string, Value>;
  transaction?: string;
}

export interface PlanStep {
  text: string;
  range?: string;
  rows?: number;
  actual?: { out: number; us: number };
  inner?: { label: string; operators: PlanStep[] }[];
}

export interface Plan {
  plan: { us: number };
  run?: { rows: number; us: number; datoms: number };
  operators: PlanStep[];
  result: PlanStep[];
}

export interface Process {
  id: string | null;
  endpoint: string | null;
  reachable: boolean;
  version: string | null;
  lag: number | null;
  role?: string | null;
  voter?: boolean | null;
  log_lag?: number | null;
}

export interface Status {
  cluster_id: string;
  cluster_version: number;
  term: number;
  leader: string | null;
  transactors: Process[];
  peers: Process[];
  error: string | null;
}

export interface ServerReport {
  id: string | null;
  error: string | null;
}

export interface Work {
  principal: string;
  database: string | null;
  operation: string;
  text: string;
  rows_scanned: number;
  rows_sent: number;
}

export interface RunningQuery extends Work {
  id: string;
  state: string;
  elapsed_us: number;
  plan: string | null;
}

export interface QueryShape extends Work {
  calls: number;
  errors: number;
  total_us: number;
  max_us: number;
}
