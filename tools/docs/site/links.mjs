// Checks the links of the repository's Markdown files, and translates the links of a page for the site.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { ROOT, pageOf, read } from "./pages.mjs";

// Turns a heading into an anchor as GitHub does, so that a link works both in the repository and on the site.
export const slugify = (heading) => heading.trim().toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-");

const isExternal = (href) => /^[a-z]+:/.test(href);

// Returns the file and the anchor that a link in the file `from` points to.
function resolve(from, href) {
  const [target, anchor] = decodeURI(href).split("#");
  return { file: target ? path.join(path.dirname(from), target) : from, anchor };
}

function parse(markdown, file) {
  const anchors = new Set();
  const hrefs = [];
  const visit = (token) => {
    if (token.type === "heading_open") anchors.add(token.attrGet("id"));
    if (token.type === "link_open" && token.attrGet("class") !== "header-anchor") hrefs.push(token.attrGet("href"));
    if (token.type === "image") hrefs.push(token.attrGet("src"));
    if (token.type.startsWith("html_")) {
      for (const [, id] of token.content.matchAll(/<a id="(.*?)"/g)) anchors.add(id);
      for (const [, href] of token.content.matchAll(/<(?:a|img) [^>]*(?:href|src)="(.*?)"/g)) hrefs.push(href);
    }
    token.children?.forEach(visit);
  };
  markdown.parse(read(file), {}).forEach(visit);
  return { anchors, hrefs };
}

// Returns one message for each link in `files` whose target or anchor does not exist. `markdown` is a markdown-it parser.
export function findDeadLinks(markdown, files) {
  const parsed = new Map(files.map((file) => [file, parse(markdown, file)]));
  return files.flatMap((from) =>
    parsed.get(from).hrefs.flatMap((href) => {
      if (isExternal(href)) return [];
      const { file, anchor } = resolve(from, href);
      if (file.startsWith("..") || !fs.existsSync(path.join(ROOT, file))) return [`${from}: dead link ${href}`];
      if (anchor && !parsed.get(file)?.anchors.has(anchor)) return [`${from}: dead anchor ${href}`];
      return [];
    }),
  );
}

// Returns the URL under which the repository's files can be viewed, or undefined if none is known.
export function findSourceUrl() {
  if (process.env.HELIUM_DOCS_SOURCE_URL) return process.env.HELIUM_DOCS_SOURCE_URL.replace(/\/$/, "");
  try {
    const remote = execFileSync("git", ["remote", "get-url", "origin"], { cwd: ROOT, stdio: "pipe" }).toString().trim();
    // Only the host and the path are used, because the remote's URL may contain a password.
    const match = remote.match(/[@/](github\.com|gitlab\.com)[:/](.+?)(\.git)?$/);
    return match ? `https://${match[1]}/${match[2]}/blob/HEAD` : undefined;
  } catch {
    return undefined; // This is not a git checkout, or it has no such remote.
  }
}

// Returns the site's address for a link in the file `from`, or undefined if the target cannot be linked to.
function translate(from, href, sourceUrl) {
  if (isExternal(href) || href.startsWith("#")) return href;
  let { file, anchor } = resolve(from, href);
  const suffix = anchor ? `#${anchor}` : "";
  if (fs.existsSync(path.join(ROOT, file, "README.md"))) file = path.join(file, "README.md");
  const page = fs.statSync(path.join(ROOT, file)).isFile() && pageOf(file);
  if (page) return `./${path.relative(path.dirname(pageOf(from)), page)}${suffix}`;
  return sourceUrl && `${sourceUrl}/${file}${suffix}`;
}

// A markdown-it plugin that translates links. A link without an address becomes text, with the path as its tooltip.
// `fileOf` maps each page to the file that it was copied from.
export function translateLinks(markdown, { fileOf, sourceUrl }) {
  markdown.core.ruler.push("translate_links", ({ tokens, env }) => {
    const from = fileOf.get(env.relativePath);
    if (!from) return;
    const inline = tokens.flatMap((token) => token.children ?? []);
    inline.forEach((token, position) => {
      if (token.type === "image") token.attrSet("src", translate(from, token.attrGet("src"), sourceUrl));
      if (token.type !== "link_open") return;
      const href = token.attrGet("href");
      const address = translate(from, href, sourceUrl);
      if (address) return token.attrSet("href", address);
      const close = inline.slice(position).find((each) => each.type === "link_close");
      const title = `${resolve(from, href).file} in the source tree`;
      Object.assign(token, { type: "span_open", tag: "span", attrs: [["class", "source-file"], ["title", title]] });
      Object.assign(close, { type: "span_close", tag: "span" });
    });
  });
}
