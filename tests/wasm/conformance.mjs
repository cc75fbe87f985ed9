// Runs the case files in the module that src/lib.rs defines: node conformance.mjs MODULE [PREFIX]
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";

import { distantIds } from "./distant-ids.mjs";

const [modulePath, prefix = ""] = process.argv.slice(2);
const root = join(import.meta.dirname, "../..");
const conformance = join(root, "tests/conformance");
const mbrainz = join(process.env.ANNALS_SHARED ?? join(root, "../shared"), "data/mbrainz");
// In dependency order, as in tests/suite/src/data.rs.
const MBRAINZ_FILES =
  "schema enums super-enums artists areleases areleases-artists labels releases releases-artists".split(" ");
const MODES = ["from novelty", "from an index", "as subscriptions"];

const compiled = new WebAssembly.Module(readFileSync(modulePath));
const differences = `{${entries("differences.edn")}\n${entries("native-dialect.edn")}}`;
const tally = { passed: 0, failed: 0, skipped: 0 };

/** One instance of the module, with the cases of one file. */
class Runner {
  constructor({ text, data }) {
    this.exports = new WebAssembly.Instance(compiled).exports;
    this.exports.set_clock(BigInt(Date.now()));
    for (const file of data) {
      this.write(readFileSync(file));
      this.exports.add_data();
    }
    this.write(Buffer.from(`[${differences}\n${text}\n]`));
    this.ids = this.read(this.exports.load_cases()).split("\n").slice(0, -1);
  }

  write(bytes) {
    const address = this.exports.input(bytes.length) >>> 0;
    new Uint8Array(this.exports.memory.buffer).set(bytes, address);
  }

  read(length) {
    const address = this.exports.output() >>> 0;
    return Buffer.from(this.exports.memory.buffer, address, length).toString();
  }

  run(at, mode) {
    try {
      return this.read(this.exports.run(at, mode));
    } catch (trap) {
      this.hasTrapped = true;
      return `${this.read(this.exports.output_len())}\n${trap.stack}`;
    }
  }
}

/** The text between the braces of the map that a file holds. */
function entries(name) {
  const text = readFileSync(join(conformance, name), "utf8");
  return text.slice(text.search(/^\{/m) + 1, text.lastIndexOf("}"));
}

function caseFiles(folder, data = []) {
  const names = readdirSync(join(conformance, folder)).filter((name) => name.endsWith(".edn"));
  return names.sort().map((name) => ({ text: readFileSync(join(conformance, folder, name), "utf8"), data }));
}

function count(name, outcome) {
  if (outcome === "passed") {
    tally.passed += 1;
  } else if (outcome === "skipped") {
    tally.skipped += 1;
    console.log(`SKIPPED case ${name}: its data set is not available`);
  } else if (outcome !== "not applicable") {
    tally.failed += 1;
    console.log(`FAILED ${name}, ${outcome}\n`);
  }
}

function runFile(file) {
  let runner = new Runner(file);
  for (const [at, id] of runner.ids.entries()) {
    for (const [mode, name] of id.startsWith(prefix) ? MODES.entries() : []) {
      count(`${id} ${name}`, runner.run(at, mode));
      if (runner.hasTrapped) runner = new Runner(file);
    }
  }
}

const data = existsSync(mbrainz) ? MBRAINZ_FILES.map((name) => join(mbrainz, `${name}.edn`)) : [];
const generated = { text: distantIds(), data: [] };
[...caseFiles("oracle"), ...caseFiles("annals"), generated, ...caseFiles("mbrainz", data)].forEach(runFile);
console.log(`test result: ${tally.passed} passed; ${tally.failed} failed; ${tally.skipped} skipped`);
process.exitCode = tally.failed > 0 || tally.passed === 0 ? 1 : 0;
