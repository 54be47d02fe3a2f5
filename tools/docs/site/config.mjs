// The configuration of VitePress.
import { findSourceUrl, slugify, translateLinks } from "./links.mjs";
import { listFiles, pageOf, readIndex } from "./pages.mjs";

const base = process.env.HELIUM_DOCS_BASE ?? "/";
const fileOf = new Map(listFiles().filter(pageOf).map((file) => [pageOf(file), file]));

const sections = readIndex().map(({ title, entries }) => ({
  text: title,
  collapsed: true,
  items: entries
    .filter(({ file }) => pageOf(file))
    .map(({ title, file }) => ({ text: title.replace(/`(.*?)`/g, "<code>$1</code>"), link: `/${pageOf(file)}` })),
}));

// The sections from "Internals" on are for contributors, and have a sidebar of their own.
const firstInternal = sections.findIndex((section) => section.text === "Internals");
const userSections = sections.slice(0, firstInternal);
const internalSections = sections.slice(firstInternal);
const dirOf = (section) => section.items[0].link.replace(/[^/]*$/, "");

// Returns an entry of the top bar that leads to the first page of the section in `dir`.
function navigation(text, dir) {
  return { text, link: sections.find((section) => dirOf(section) === dir).items[0].link, activeMatch: `^${dir}` };
}

export default {
  base,
  title: "Helium",
  description: "Self-hosted serverless PostgreSQL, with branches, point-in-time restore and scale to zero.",
  head: [["link", { rel: "icon", href: `${base}logo.svg` }]],
  metaChunk: true,
  markdown: {
    anchor: { slugify },
    attrs: { disable: true }, // Otherwise text in braces, such as /projects/{id}, would disappear.
    config(markdown) {
      markdown.use(translateLinks, { fileOf, sourceUrl: findSourceUrl() });
      // Vue would evaluate {{ … }} in inline code.
      markdown.renderer.rules.code_inline = (tokens, position) =>
        `<code v-pre>${markdown.utils.escapeHtml(tokens[position].content)}</code>`;
    },
  },
  vite: { build: { chunkSizeWarningLimit: 2000 } }, // The search index is one large chunk, which loads on demand.
  themeConfig: {
    logo: "/logo.svg",
    outline: [2, 3],
    nav: [
      navigation("Get started", "/get-started/"),
      navigation("Guides", "/guides/"),
      navigation("Operations", "/operations/"),
      navigation("Reference", "/reference/"),
      navigation("Internals", "/internals/"),
    ],
    sidebar: {
      "/": [...userSections, { text: "Internals", link: internalSections[0].items[0].link }],
      ...Object.fromEntries(internalSections.map((section) => [dirOf(section), internalSections])),
    },
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: "AND",
            // Ranks pages for users higher, and also pages whose file name has the search term. This function runs in
            // the browser, so it cannot use this file's variables.
            boostDocument: (id, term) =>
              (/\/(internals|protocols|formats|decisions|project)\/|\/contents/.test(id) ? 0.3 : 1) *
              (id.split("#")[0].split("/").pop().includes(term) ? 4 : 1),
          },
        },
      },
    },
  },
};
