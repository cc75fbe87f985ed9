// Directories for the files of servers and clients.
import { mkdtempSync, rmSync } from "node:fs";

/** Returns a directory that is deleted when this process ends. Unlike /tmp, its parent is on a disk on every system. */
export function temporaryDirectory() {
  const directory = mkdtempSync("/var/tmp/annals-bench-");
  process.on("exit", () => rmSync(directory, { recursive: true, maxRetries: 3 }));
  return directory;
}
