// Reads the product code of the workspace without compiling it. It relies on the layout that rustfmt gives.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

/** The beginning of an inline test module. Clippy refuses items after one. */
const INLINE_TESTS = /^#\[cfg\(test\)\]\n(?:#\[.*\n)*(?:pub\S* )?mod \w+ \{/m;
/** The declaration of a module in another file, with its attributes. */
const DECLARATION = /^((?:#\[.*\n)*)(?:pub(?:\(.*?\))? )?mod (\w+);/gm;

/** Returns the module in a file and all modules below it, without tests. `folder` has the files of its submodules. */
function modulesFrom(file, folder, path) {
  const [text] = readFileSync(file, "utf8").split(INLINE_TESTS);
  const declared = [...text.matchAll(DECLARATION)].filter(([, attributes]) => !attributes.includes("#[cfg(test)]"));
  const below = declared.flatMap(([, , name]) => {
    const own = join(folder, name);
    return modulesFrom(existsSync(`${own}.rs`) ? `${own}.rs` : join(own, "mod.rs"), own, [...path, name]);
  });
  return [{ file, path, text }, ...below];
}

/** Returns each crate with its folder, and with the modules of its library and programs: file, path and text. */
export function crates() {
  const command = ["metadata", "--locked", "--no-deps", "--format-version=1"];
  const metadata = JSON.parse(execFileSync("cargo", command, { maxBuffer: Infinity }));
  return metadata.packages.map(({ name, manifest_path, targets }) => {
    const products = targets.filter(({ kind }) => kind.includes("lib") || kind.includes("bin"));
    const roots = products.map(({ src_path }) => relative(".", src_path));
    const modules = roots.flatMap((root) => modulesFrom(root, dirname(root), []));
    return { name, folder: relative(metadata.workspace_root, dirname(manifest_path)), modules };
  });
}
