/**
 * The parts of annalsdb-replica that need Node.js.
 * @module
 */
export { fileStore } from "./stores/file.js";
