// Checks the imports between the subjects of each crate of core, which are its top-level modules. They must form no
// cycle, and in trilith-cluster they must not go upward. Tests and modules named `sample` may use everything.
import { crates } from "./rust.mjs";

/** The layers of trilith-cluster, from the lowest. The rules are all subjects that this list does not name. */
const RULES = ["the rules"];
const LAYERS = [["problems"], ["records"], RULES, ["overview"], ["alerts", "history"]];

/** A character, a string or a comment. Strings are matched so that `//` in a URL begins no comment. */
const LITERAL_OR_COMMENT = /'(?:\\.|[^'\\])'|\br(#*)"[^]*?"\1|"(?:\\[^]|[^"\\])*"|(\/\/.*|\/\*[^]*?\*\/)/g;
const TEST_IMPORT = /#\[cfg\(test\)\]\s*(?:pub\S* )?use [^;]*;/g;
const INLINE_MODULE = /^( *)(?:pub\S* )?mod (\w+) \{\n[^]*?^\1\}/gm;

/** Replaces comments and the imports of tests by blanks, so that all else keeps its position. */
function codeOf(text) {
  const blank = (part) => part.replace(/[^\n]/g, " ");
  return text
    .replace(LITERAL_OR_COMMENT, (part, _hashes, comment) => (comment ? blank(part) : part))
    .replace(TEST_IMPORT, blank);
}

/** Expands the path at the beginning of a text: `a::{b, c::d}` gives [a, b] and [a, c, d]. */
function expand(text) {
  const paths = [];
  const prefixes = [];
  let path = [];
  for (const [token] of text.matchAll(/\w+|::|\S/g)) {
    const isComplete = path.length > 0 && path.at(-1) !== "::";
    if (isComplete && token !== "::" && prefixes.length === 0) break;
    if (token === "{") {
      prefixes.push(path);
    } else if (token === "," || token === "}") {
      if (isComplete) paths.push(path);
      if (token === "}") prefixes.pop();
      path = prefixes.at(-1) ?? [];
      if (prefixes.length === 0) break;
    } else {
      path = [...path, token];
    }
  }
  if (path.length > 0) paths.push(path);
  return paths.map((tokens) => tokens.filter((token) => token !== "::"));
}

/** Returns the name in the crate's root that a path leads through, if it is written in the module `from`. */
function rootName(from, path) {
  let resolved = from;
  for (const name of path) {
    if (name === "crate") resolved = [];
    else if (name === "super") resolved = resolved.slice(0, -1);
    else if (name !== "self") resolved = [...resolved, name];
  }
  return resolved[0];
}

/** Maps each name in the crate's root to its subject: the subjects themselves, and the items that the root imports. */
function subjectsByName(modules) {
  const subjects = new Map(modules.filter(({ path }) => path.length === 1).map(({ path }) => [path[0], path[0]]));
  const root = modules.find(({ path }) => path.length === 0);
  for (const [, tree] of codeOf(root.text).matchAll(/\buse ([^;]*);/g)) {
    for (const path of expand(`{${tree}}`)) {
      const subject = subjects.get(rootName([], path));
      if (subject) subjects.set(path.at(-1), subject);
    }
  }
  return subjects;
}

/** Returns the uses of one subject by another, each with its file and line. */
function importsOf(modules) {
  const subjects = subjectsByName(modules);
  const imports = [];
  for (const { file, path, text } of modules) {
    if (path.length === 0 || path.includes("sample")) continue;
    const code = codeOf(text);
    const inline = [...code.matchAll(INLINE_MODULE)];
    for (const { index } of code.matchAll(/(?<!super::)\b(?:crate|super)::/g)) {
      const around = inline.filter((block) => block.index < index && index < block.index + block[0].length);
      const from = [...path, ...around.map(([, , name]) => name)];
      if (from.includes("sample")) continue;
      const place = `${file}:${code.slice(0, index).split("\n").length}`;
      const names = expand(code.slice(index)).map((used) => rootName(from, used));
      const used = names.includes("*") ? subjects.values() : names.map((name) => subjects.get(name));
      for (const to of new Set(used)) {
        if (to && to !== path[0]) imports.push({ from: path[0], to, place });
      }
    }
  }
  return imports;
}

/** Returns the fewest imports that lead from a subject back to it, or nothing. */
function cycleThrough(subject, imports) {
  // A map's iterator also visits the entries that are added meanwhile, so this is a breadth-first search.
  const chains = new Map([[subject, []]]);
  for (const [reached, chain] of chains) {
    for (const next of imports.filter(({ from }) => from === reached)) {
      if (next.to === subject) return [...chain, next];
      if (!chains.has(next.to)) chains.set(next.to, [...chain, next]);
    }
  }
}

function layerOf(subject) {
  return LAYERS.indexOf(LAYERS.find((layer) => layer.includes(subject)) ?? RULES);
}

function refuse(reason, imports) {
  console.error([reason, ...imports.map(({ from, to, place }) => `  ${place}: ${from} uses ${to}`)].join("\n"));
  process.exitCode = 1;
}

for (const { name, modules } of crates().filter(({ folder }) => folder.startsWith("agent/core/"))) {
  const imports = importsOf(modules);
  const reported = new Set();
  for (const subject of new Set(imports.map(({ from }) => from))) {
    const cycle = !reported.has(subject) && cycleThrough(subject, imports);
    if (!cycle) continue;
    refuse(`${name} has an import cycle; move the shared items to a lower module:`, cycle);
    for (const { from } of cycle) reported.add(from);
  }
  if (name === "trilith-cluster") {
    const upward = imports.filter(({ from, to }) => layerOf(from) < layerOf(to));
    const order = LAYERS.map((layer) => layer.join(", ")).join(" < ");
    if (upward.length > 0) refuse(`${name} must not import upward in the order ${order}:`, upward);
  }
}
