// Checks the links and the index, and copies the pages into the directory that the first argument names.
import fs from "node:fs";
import path from "node:path";
import { createMarkdownRenderer } from "vitepress";
import { findDeadLinks, slugify } from "./links.mjs";
import { INDEX, ROOT, listFiles, pageOf, read, readIndex } from "./pages.mjs";

const HOME = "tools/docs/site/home.md";
const destination = process.argv[2];
const files = listFiles();
const markdownFiles = files.filter((file) => file.endsWith(".md") && file !== HOME);

function findUnlistedPages() {
  const listed = new Set([INDEX, ...readIndex().flatMap((section) => section.entries.map((entry) => entry.file))]);
  return markdownFiles
    .filter((file) => file.startsWith("docs/") && !listed.has(file))
    .map((file) => `${file}: not listed in ${INDEX}`);
}

// The home page has most of its links in its front matter, which VitePress does not check.
function findDeadHomeLinks() {
  const pages = new Set(markdownFiles.map(pageOf));
  return [...read(HOME).matchAll(/link: \/(\S+)/g)]
    .filter(([, link]) => !pages.has(`${link}.md`))
    .map(([, link]) => `${HOME}: dead link /${link}`);
}

function copy(file, target) {
  fs.mkdirSync(path.dirname(path.join(destination, target)), { recursive: true });
  fs.copyFileSync(path.join(ROOT, file), path.join(destination, target));
}

const markdown = await createMarkdownRenderer(ROOT, { anchor: { slugify }, attrs: { disable: true } });
const errors = [...findDeadLinks(markdown, markdownFiles), ...findUnlistedPages(), ...findDeadHomeLinks()];
if (errors.length > 0) {
  console.error(errors.map((error) => `error: ${error}`).join("\n"));
  process.exit(1);
}

for (const file of files.filter(pageOf)) {
  copy(file, pageOf(file));
  if (!file.endsWith(".md")) copy(file, path.join("public", pageOf(file))); // VitePress serves these unchanged.
}
copy(HOME, "index.md");
copy("tools/docs/site/theme/logo.svg", "public/logo.svg");
