// Checks the web site that mdbook has built: `node book.mjs SOURCES SITE`. The unit tests check links as GitHub resolves
// them. The site has other anchors, and lacks all pages outside of SUMMARY.md.
import { existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

const [sources, site] = process.argv.slice(2);
const read = (file) => readFileSync(join(site, file), "utf8");

/** Returns the reason why a link on a page is broken, or nothing. */
function broken(page, link) {
  if (/^(https?|mailto):/.test(link)) return;
  const [path, anchor] = link.split("#").map(decodeURIComponent);
  const file = path ? join(dirname(page), path) : page;
  if (relative(".", file).startsWith("..") || !existsSync(join(site, file))) return "the site has no such file";
  if (anchor && !read(file).includes(` id="${anchor}"`)) return "the page has no such anchor";
}

const faults = [];
const index = globSync("searchindex*.js", { cwd: site }).map(read).join("");
const pages = globSync("**/*.md", { cwd: sources, exclude: ["SUMMARY.md"] });
let links = 0;
for (const source of pages) {
  const page = source.replace(/README\.md$/, "index.md").replace(/\.md$/, ".html");
  if (!existsSync(join(site, page))) {
    faults.push(`${source}: SUMMARY.md does not list this page`);
    continue;
  }
  const html = read(page);
  if (!index.includes(`"${page}#`)) faults.push(`${source}: the search index lacks this page`);
  if (html.includes('class="language-mermaid"')) faults.push(`${source}: mdbook cannot draw Mermaid; use text or SVG`);
  for (const [, link] of html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g)) {
    const reason = broken(page, link);
    if (reason) faults.push(`${source}: ${link}: ${reason}`);
    links += 1;
  }
}
if (pages.length === 0) faults.push(`${sources} has no pages`);
console.log(faults.join("\n") || `${pages.length} pages with ${links} links, and none is broken`);
process.exitCode = faults.length > 0 ? 1 : 0;
