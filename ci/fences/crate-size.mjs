// Limits the product code of a crate, because each edit recompiles all of it. All lines count, except those of tests.
import { crates } from "./rust.mjs";

const LIMIT = 45_000;

for (const { name, modules } of crates()) {
  // Two programs of a crate can share a file.
  const texts = new Map(modules.map(({ file, text }) => [file, text]));
  const lines = texts.values().reduce((sum, text) => sum + text.split("\n").length - 1, 0);
  if (lines > LIMIT) {
    console.error(`${name} has ${lines} lines of product code, but the limit is ${LIMIT}: move a part to a new crate`);
    process.exitCode = 1;
  }
}
