/**
 * An exclusive lock on a directory, among the processes of one machine. Node.js has no file locks.
 *
 * A process creates a file that names it, and has the lock if no other file names a running process. Two processes that
 * try at the same time may both fail, but never both succeed.
 */
import { randomUUID } from "node:crypto";
import { readFile, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { AnnalsError } from "annalsdb/browser";

/** Returns a function that releases the lock. */
export async function lock(directory: string): Promise<() => Promise<void>> {
  const own = `lock.${process.pid}.${await startOf(process.pid)}.${randomUUID()}`;
  const unlock = () => rm(join(directory, own), { force: true });
  await writeFile(join(directory, own), "");
  try {
    for (const name of await readdir(directory)) if (name !== own) await removeStale(directory, name);
  } catch (error) {
    await unlock();
    throw error;
  }
  return unlock;
}

async function removeStale(directory: string, name: string): Promise<void> {
  const [, pid, start] = /^lock\.([1-9]\d*)\.([\w-]*)\./.exec(name) ?? [];
  if (!pid) return;
  if (!(await isRunning(Number(pid), start))) return rm(join(directory, name), { force: true });
  const hint = `close that replica; if the process is not one, delete the file ${name} there`;
  throw new AnnalsError("conflict", "DATA_DIR_LOCKED", `the process ${pid} uses the store ${directory}`, { hint });
}

async function isRunning(pid: number, start: string): Promise<boolean> {
  try {
    process.kill(pid, 0); // The signal 0 only checks that the process exists.
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ESRCH") return false;
  }
  const current = await startOf(pid);
  return !current || !start || current === start;
}

/** On Linux, identifies a process even if its id is reused, as in every restart of a container. Empty elsewhere. */
async function startOf(pid: number): Promise<string> {
  try {
    const boot = await readFile("/proc/sys/kernel/random/boot_id", "utf8");
    const stat = await readFile(`/proc/${pid}/stat`, "utf8");
    // The start time is field 22. Field 2 is a name in parentheses, which may contain anything.
    return `${boot.slice(0, 8)}-${stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19]}`;
  } catch {
    return "";
  }
}
