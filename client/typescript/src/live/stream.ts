/**
 * The client side of the live protocol: one logical stream across any number of connections. It knows neither how
 * messages travel (see `Carrier`) nor what becomes of the changes (see `Sink`).
 */
import { create, toBinary, type MessageInitShape as Init } from "@bufbuild/protobuf";
import { AnnalsError, embeddedError } from "../errors.js";
import { basisOf, freshness } from "../freshness.js";
import * as pb from "../generated/annals/v1/live_pb.js";
import { committing, outsideTransactions } from "../nesting.js";
import { UnknownIds } from "../outcomes.js";
import { isMove, isTransient } from "../retry.js";
import type { Report } from "../transactions.js";
import type { TxData } from "../values.js";
import { sameBytes, type Basis, type ClientBasis } from "./basis.js";
import { concatenate, type Carrier } from "./carrier.js";
import { Link, broken, parseResponse } from "./link.js";
import { Listeners } from "./listeners.js";
import { Outbox } from "./outbox.js";

/** A session is `idle` until its first use, and `connected` once an update has arrived on its current connection. */
export type ConnectionState = "idle" | "connecting" | "connected" | "reconnecting" | "closed";

/** What a subscription watches. */
export type Subject = NonNullable<Init<typeof pb.SubscriptionSchema>["subject"]>;

/** The receiver of the changes of one subscription. Only `notify` may call the application. */
export interface Sink {
  /** Applies the changes of one update. An exception ends the subscription. */
  apply(changes: pb.LiveChange[], t: number): void;
  /** Reports that no change follows. There is no error if the application closed the stream. */
  end(error?: Error): void;
  /** Called after `apply` or `end`, once all sinks are up to date. */
  notify(): void;
}

/** @internal */
export interface StreamSettings {
  database: string;
  minIntervalMs?: number;
  /** The time that a transaction may take, including reconnections. */
  timeoutMs: number;
  clientBasis: ClientBasis;
  /** Those of the client, if the session belongs to one. */
  unknownIds?: UnknownIds;
  /** Returns what a new transaction must wait for, if anything. */
  earlierReads?: () => Promise<unknown> | undefined;
}

interface Entry {
  message: pb.Subscription;
  sink: Sink;
}

const ROW_FORMAT = 3;
const MIN_INTERVAL_MAX_MS = 3_600_000;
/** A connection that has worked for this long resets the backoff. */
const STABLE_MS = 1000;

/** @internal */
export class LiveStream {
  state: ConnectionState = "idle";
  /** Why the stream is reconnecting, or why it has failed. */
  error?: Error;
  /** The basis of the latest update. */
  basis?: Basis;
  /** Notified after each update and each change of the state. */
  readonly listeners = new Listeners();

  readonly #entries = new Map<bigint, Entry>();
  /** Subscriptions that the current connection has yet to add, and to remove. */
  readonly #unsent = { subscribe: new Set<pb.Subscription>(), unsubscribe: [] as bigint[] };
  readonly #outbox: Outbox;
  readonly #lifetime = new AbortController();
  #lastId = 0n;
  #link?: Link;
  /** The client's basis that the current connection was opened with. */
  #openedWith?: Basis;
  #backoff?: ReturnType<typeof setTimeout>;
  #flushScheduled = false;

  constructor(
    private readonly carrier: Carrier,
    private readonly settings: StreamSettings,
  ) {
    const { minIntervalMs = 0, timeoutMs, unknownIds = new UnknownIds() } = settings;
    if (!(minIntervalMs >= 0 && minIntervalMs <= MIN_INTERVAL_MAX_MS)) {
      throw new RangeError(`minIntervalMs must be between 0 and ${MIN_INTERVAL_MAX_MS}, not ${minIntervalMs}`);
    }
    const timeoutError = () => {
      if (this.error instanceof AnnalsError) return this.error;
      return new AnnalsError("interrupted", "DEADLINE_EXCEEDED", `the transaction had no outcome after ${timeoutMs} ms`);
    };
    this.#outbox = new Outbox(timeoutMs, unknownIds, timeoutError, (error) => this.#noteError(error));
  }

  /** Adds a subscription, and returns a function that removes it. */
  subscribe(subject: Subject, sink: Sink): () => void {
    const message = create(pb.SubscriptionSchema, { id: ++this.#lastId, subject });
    toBinary(pb.SubscriptionSchema, message); // An invalid value must fail this call, and not the whole stream.
    if (this.state === "closed") {
      sink.end(this.error ?? closedError());
    } else {
      this.#entries.set(message.id, { message, sink });
      this.#unsent.subscribe.add(message);
      this.#scheduleFlush();
    }
    return () => this.#unsubscribe(message);
  }

  /** Resolves after the update that contains the effect of the transaction has been applied. */
  transact(data: TxData, txId: Uint8Array): Promise<Report> {
    if (this.state === "closed") return Promise.reject(this.#outbox.unsentError(this.error ?? closedError(), txId));
    return committing(() => {
      const reads = this.settings.earlierReads?.();
      const outcome = this.#outbox.add(data, txId, reads);
      void reads?.then(() => this.#scheduleFlush());
      this.#scheduleFlush();
      return outcome;
    });
  }

  /** Ends the stream for good, with an error unless the application closes it. */
  end(error?: Error): void {
    if (this.state === "closed") return;
    [this.state, this.error] = ["closed", error];
    clearTimeout(this.#backoff);
    this.#link?.close();
    this.#lifetime.abort();
    if (this.#link?.isSent) this.#outbox.disconnected();
    this.#outbox.end(error ?? closedError());
    const sinks = Array.from(this.#entries.values(), ({ sink }) => sink);
    this.#entries.clear();
    for (const sink of sinks) sink.end(error);
    this.#notify(sinks);
  }

  #unsubscribe(message: pb.Subscription): void {
    if (!this.#entries.delete(message.id) || this.#unsent.subscribe.delete(message)) return;
    this.#unsent.unsubscribe.push(message.id);
    this.#scheduleFlush();
  }

  /** Commands of the same tick share a request, so their subscriptions get their first result in the same update. */
  #scheduleFlush(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    queueMicrotask(() => {
      this.#flushScheduled = false;
      if (this.state === "idle") this.#start();
      else this.#flush([]);
    });
  }

  #flush(first: Uint8Array[]): void {
    if (!this.#link?.send) return;
    const [subscribe, unsubscribe] = [[...this.#unsent.subscribe], this.#unsent.unsubscribe.splice(0)];
    this.#unsent.subscribe.clear();
    const parts = [...first, ...this.#outbox.take()];
    if (subscribe.length || unsubscribe.length) {
      parts.push(request({ subscribe, unsubscribe, atLeastT: subscribe.length ? this.#atLeastT() : 0n }));
    }
    if (parts.length) this.#link.send(concatenate(parts));
  }

  /** The basis that the connection was opened with may be lost or of an earlier incarnation, which only `open` can express. */
  #atLeastT(): bigint {
    const seen = this.settings.clientBasis.get();
    const reached = this.state === "connected" ? this.basis : undefined;
    if (!reached) return seen && seen !== this.#openedWith ? seen.t : 0n;
    return seen && seen.t > reached.t && sameBytes(seen.incarnation, reached.incarnation) ? seen.t : reached.t;
  }

  #start(): void {
    this.state = "connecting";
    this.carrier.watchNetwork?.((changed) => this.#wake(changed), this.#lifetime.signal);
    this.#connect();
    this.#notify([]);
  }

  #connect(): void {
    clearTimeout(this.#backoff);
    if (this.state === "closed") return;
    const note = this.settings.clientBasis.covering();
    const link: Link = new Link(parseResponse, {
      opened: () => this.#open(),
      update: (responses, advance) => this.#update(responses, advance, note),
      failed: (error) => this.#failed(link, error),
    });
    this.#link = link;
    this.carrier.connect(link).catch((error: unknown) => link.failed(error));
  }

  #open(): void {
    const { database: name, minIntervalMs = 0, clientBasis } = this.settings;
    this.#openedWith = clientBasis.get();
    // A restored database could not report the outcome of a transaction that was sent to its predecessor.
    const incarnation = this.#outbox.isInDoubt ? this.basis?.incarnation : undefined;
    const database = { name, incarnation, ...freshness(clientBasis.required()) };
    this.#unsent.unsubscribe = [];
    this.#unsent.subscribe = new Set(Array.from(this.#entries.values(), ({ message }) => message));
    const open = { database, minIntervalMs: Math.ceil(minIntervalMs), rowFormat: ROW_FORMAT };
    this.#flush([request({ open }), ...this.#outbox.resend()]);
  }

  #update(responses: pb.LiveResponse[], { incarnation, basisT, mark }: pb.LiveAdvance, note: (basis: Basis) => void): void {
    this.basis = { incarnation: Uint8Array.from(incarnation), t: basisT, mark };
    [this.state, this.error] = ["connected", undefined];
    note(this.basis);
    const changed = new Map<Entry, pb.LiveChange[]>();
    for (const change of responses.flatMap(({ changes }) => changes)) {
      const entry = this.#entries.get(change.id);
      if (entry && !changed.get(entry)?.push(change)) changed.set(entry, [change]);
    }
    for (const [entry, changes] of changed) this.#apply(entry, changes, Number(basisT));
    for (const { outcomes } of responses) for (const outcome of outcomes) this.#outbox.settle(outcome);
    this.#flush([]);
    this.#notify(Array.from(changed.keys(), ({ sink }) => sink));
  }

  #apply({ message, sink }: Entry, changes: pb.LiveChange[], t: number): void {
    const { ended, error, resumeToken } = changes[changes.length - 1];
    if (ended) {
      this.#entries.delete(message.id);
      return sink.end(embeddedError(error, message.subject.value));
    }
    try {
      sink.apply(changes, t);
      // A copy, because the field is a view of the whole response.
      message.resumeToken = error.length ? new Uint8Array() : Uint8Array.from(resumeToken);
    } catch (failure) {
      this.#unsubscribe(message);
      sink.end(failure as Error);
    }
  }

  #failed({ workingSince, isSent }: Link, error: unknown): void {
    const worked = workingSince !== undefined;
    this.#noteError(error);
    if (!(error instanceof AnnalsError && isRetryable(error, worked))) return this.end(error as Error);
    if (isSent) this.#outbox.disconnected();
    if (worked && Date.now() - workingSince >= STABLE_MS) this.carrier.failover.reset();
    this.#backoff = setTimeout(() => this.#connect(), this.carrier.failover.next(error));
    [this.state, this.error] = ["reconnecting", worked && isMove(error) ? undefined : error];
    this.#notify([]);
  }

  #wake(changed: boolean): void {
    const link = this.#link;
    if (link && (changed || link.isStale)) link.failed(broken("the network was interrupted"));
    this.carrier.failover.reset();
    if (link?.signal.aborted) this.#connect();
  }

  #noteError(error: unknown): void {
    const basis = basisOf(error);
    if (basis) this.settings.clientBasis.advance(basis);
  }

  #notify(sinks: Sink[]): void {
    outsideTransactions(() => {
      for (const sink of sinks) sink.notify();
      this.listeners.notify();
    });
  }
}

/** A credential that has worked may have expired, so the next one gets a chance. A deadline can only be a proxy's. */
function isRetryable(error: AnnalsError, worked: boolean): boolean {
  return error.code === "UNAUTHENTICATED" ? worked : isTransient(error) || error.code === "DEADLINE_EXCEEDED";
}

function closedError(): AnnalsError {
  return new AnnalsError("interrupted", "CANCELLED", "the live session is closed", { hint: "open a new session" });
}

/** @internal Encodes a request, or a part of one. */
export function request(fields: Init<typeof pb.LiveRequestSchema>): Uint8Array {
  return toBinary(pb.LiveRequestSchema, create(pb.LiveRequestSchema, fields));
}
