// Checks the parsers of the page against the table that the command line and the files of VMs follow.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { bytes, diskBytes, rate, seconds } from "../src/units.js";

const PARSERS = { memory: bytes, disk: diskBytes, rate, time: seconds };

const table = readFileSync(new URL("../../../tests/spellings.tsv", import.meta.url), "utf8");
for (const line of table.split("\n").filter((it) => it && !it.startsWith("#"))) {
  const [kind, text, expected] = line.split("\t");
  if (expected === "-") assert.throws(() => PARSERS[kind](text), /is not a/, line);
  else assert.equal(PARSERS[kind](text), +expected, line);
}
