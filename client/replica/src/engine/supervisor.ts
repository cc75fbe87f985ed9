/** Keeps a state machine running. After a trap, it prepares a new instance, which is then loaded from the store. */
import { AnnalsError } from "annalsdb/browser";
import { encodeInput, handle, type Command, type Output } from "./machine.js";
import { Instance } from "./module.js";

export interface SupervisorEvents {
  /** The state of the machine is lost. Inputs are refused until `start`. */
  trapped(error: AnnalsError): void;
  /** A new instance is ready for `start`. */
  restartable(): void;
  /** There will be no new instance. */
  failed(error: AnnalsError): void;
}

/** The supervisor gives up after this many traps within the window. */
const TRAPS_MAX = 5;
const TRAP_WINDOW_MS = 60_000;

export class Supervisor {
  /** Differs between the instances, also of other runs, so that they have different provisional ids. */
  generation = crypto.getRandomValues(new Uint32Array(1))[0] >>> 1;
  #running?: Instance;
  #spare?: Instance;
  #trapTimes: number[] = [];
  #isStopped = false;

  constructor(
    private readonly module: WebAssembly.Module,
    instance: Instance,
    private readonly events: SupervisorEvents,
  ) {
    this.#spare = instance;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  get memoryBytes(): number {
    return this.#running?.memoryBytes ?? 0;
  }

  /** Starts using a new instance, if there is one. */
  start(): boolean {
    if (!this.#spare) return false;
    [this.#running, this.#spare] = [this.#spare, undefined];
    return true;
  }

  /** Returns the output, or why there is none. Throws only if the command has an invalid value. */
  run(command: Command): Output | AnnalsError {
    if (!this.#running) {
      return new AnnalsError("unavailable", "NOT_READY", "the engine of the replica is restarting", { hint: "try again" });
    }
    const input = encodeInput(command);
    try {
      return handle(this.#running, input);
    } catch (cause) {
      const error = cause instanceof AnnalsError ? cause : new AnnalsError("fault", "INTERNAL", `invalid output: ${cause}`);
      this.#trapped(error);
      return error;
    }
  }

  stop(): void {
    [this.#running, this.#spare, this.#isStopped] = [undefined, undefined, true];
  }

  #trapped(error: AnnalsError): void {
    this.#running = undefined;
    this.generation++;
    this.#trapTimes = [...this.#trapTimes.filter((time) => Date.now() - time < TRAP_WINDOW_MS), Date.now()];
    this.events.trapped(error);
    const next = this.#trapTimes.length < TRAPS_MAX ? Instance.of(this.module) : Promise.reject(error);
    next.then((instance) => {
      if (this.#isStopped) return;
      this.#spare = instance;
      this.events.restartable();
    }, () => this.events.failed(error));
  }
}
