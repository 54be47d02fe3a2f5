// Decides which files of the repository become pages of the site, and reads their order from docs/README.md.
// A "file" is a path relative to the repository's root. A "page" is a path relative to the site's root.
import fs from "node:fs";
import path from "node:path";

export const ROOT = process.env.HELIUM_SOURCE_DIR;
export const INDEX = "docs/README.md";
const IGNORED_DIRS = /^(build(-.*)?|\.git|\.helium|__pycache__|\.pytest_cache|node_modules)$/;

export const read = (file) => fs.readFileSync(path.join(ROOT, file), "utf8");

export function listFiles(dir = "") {
  return fs.readdirSync(path.join(ROOT, dir), { withFileTypes: true }).flatMap((entry) => {
    const file = path.join(dir, entry.name);
    if (!entry.isDirectory()) return [file];
    return IGNORED_DIRS.test(entry.name) ? [] : listFiles(file);
  });
}

// Returns where the site has this file, or undefined. The site has docs/ and the Markdown files in the root directory.
export function pageOf(file) {
  if (file === INDEX) return "contents.md";
  if (file.startsWith("docs/")) return file.slice("docs/".length).replace(/README\.md$/, "index.md");
  if (/^[^/]+\.md$/.test(file)) return `project/${file.toLowerCase()}`;
}

// Returns the sections of the index as [{title, entries: [{title, file}]}].
export function readIndex() {
  const sections = read(INDEX).split(/^## /m).slice(1);
  return sections.map((section) => ({
    title: section.split("\n")[0],
    entries: [...section.matchAll(/^- \[(.+?)\]\(([^)#]+)\)/gm)].map(([, title, target]) => ({
      title,
      file: path.join("docs", target),
    })),
  }));
}
