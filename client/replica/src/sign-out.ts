/** Erases the store of a replica, which closes it in all tabs. */
import { AnnalsError } from "annalsdb/browser";
import type { Driver } from "./driver.js";

export async function signOut(driver: Driver, discard: boolean): Promise<void> {
  if (!discard && !driver.isClosed) await driver.role.tabs?.rollCall();
  if (!driver.isSignedOut) {
    driver.checkOpen();
    await driver.persistence.erase(discard ? undefined : () => checkNoWork(driver));
  }
  await driver.close();
}

/** Throws unless all work is committed or dismissed. */
function checkNoWork({ engine, role, report }: Driver): void {
  const [pending, rejected] = [report.current.pending, report.current.rejections.length];
  const reason = !engine.isRunning ? "the engine of the replica is not running"
    : pending || rejected ? `there are ${pending} pending and ${rejected} rejected transactions`
    : role.tabs?.unsaved.size ? "another tab has transactions that are not stored"
    : undefined;
  if (!reason) return;
  const hint = "wait until they are committed and dismiss the rejections, or pass { discard: true } to give them up";
  const details = { pending: `${pending}`, rejected: `${rejected}` };
  throw new AnnalsError("unavailable", "NOT_READY", `cannot sign out: ${reason}`, { hint, details });
}
