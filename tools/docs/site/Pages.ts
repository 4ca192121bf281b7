/**
 * Turns files of the repository into the pages of the documentation site, for `build.ts` and VitePress's
 * config.
 *
 * There is no list of pages. The site has the landing page, the index (docs/README.md), and every file that
 * can be reached from them by following relative links. A linked source file becomes a page with highlighted
 * code, so the site needs no links to a git host. A link to a file that does not exist throws.
 *
 * A `file` is always a path from the repository's root, with forward slashes, and may also name a folder.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { relink } from "../../check/markdown/relink.ts"

export const root = path.resolve(import.meta.dirname, "../../..")

const indexFile = "docs/README.md"
const landingFile = "tools/docs/landing.md"

/** Describes the project in the pages' metadata and in `llms.txt`. */
export const summary =
  "Replicated state machines for Effect 4: a backend that survives the loss of a machine, with no database server."

const read = (file: string): string => fs.readFileSync(path.join(root, file), "utf8")
const isFolder = (file: string): boolean => fs.statSync(path.join(root, file)).isDirectory()
const isImage = (file: string): boolean => /\.(png|svg|gif|webp)$/.test(file)

/** The file to which a link in `from` leads. A link to a folder leads to its README, if it has one. */
const resolveLink = (from: string, link: string): string => {
  const file = path.posix.join(path.posix.dirname(from), link).replace(/\/$/, "")
  if (!fs.existsSync(path.join(root, file))) throw new Error(`${from}: ${link} does not exist`)
  const readme = path.posix.join(file, "README.md")
  return fs.existsSync(path.join(root, readme)) ? readme : file
}

/**
 * The path of a file's page or image on the site, before VitePress turns `.md` into `.html`. For example,
 * `docs/README.md` becomes `/docs/index.md`, and `.ci/run` becomes `/source/_ci/run.md`.
 */
const pathOnSite = (file: string): string => {
  if (file === landingFile) return "/index.md"
  // The main README cannot be `/index.md`, because the landing page is.
  if (file === "README.md") return "/overview.md"
  if (isImage(file)) return `/${file}`
  // VitePress skips names that begin with a dot.
  const visible = `/${file}`.replaceAll("/.", "/_")
  return file.endsWith(".md") ? visible.replace(/README\.md$/, "index.md") : `/source${visible}.md`
}

/** The language in which a file is highlighted, where it differs from the file's extension. */
const languageByExtension: Partial<Record<string, string>> = {
  service: "ini",
  timer: "ini",
  env: "ini",
  conf: "ini",
  tpl: "text",
  // Some JSON files are generated and so long that highlighting them would slow the build.
  json: "text",
  "": "text"
}

/**
 * A Markdown list of a folder's contents. Examples, snippets and deployment files are meant to be copied, so
 * they are listed as links, which adds them to the site. Other files are only named.
 */
const folderListing = (folder: string): string => {
  const isMeantToBeCopied = /^(deploy|examples|docs\/snippets)/.test(folder)
  return fs
    .readdirSync(path.join(root, folder))
    .filter((name) => !["node_modules", "dist", ".DS_Store"].includes(name))
    .map((name) =>
      isMeantToBeCopied ? `- [${name}](${path.posix.basename(folder)}/${name})` : `- \`${name}\``
    )
    .join("\n")
}

/** Copies the README's tables of benchmark results into the landing page, so that the two cannot differ. */
const addBenchmarkTables = (markdown: string): string => {
  // The tables are generated between such comments, and follow each other.
  const tables = /<!-- measured: [^]*<!-- end -->/.exec(read("README.md"))?.[0]
  if (tables === undefined) throw new Error(`${landingFile}: README.md has no <!-- measured: … --> tables`)
  // With a function as the replacement, a `$` in the table has no special meaning.
  return markdown.replace("<!-- the README's figures -->", () => `<div>\n\n${tables}\n\n</div>`)
}

const codeBlock = (file: string): string => {
  const extension = path.extname(file).slice(1)
  // The fence is longer than usual, so that a fence inside the file does not end the block.
  const fence = "`".repeat(6)
  return `${fence}${languageByExtension[extension] ?? extension}\n${read(file).trimEnd()}\n${fence}`
}

/** The Markdown of the page for a document, a source file or a folder. Its links are not yet rewritten. */
const toMarkdown = (file: string): string => {
  if (file === landingFile) return addBenchmarkTables(read(file))
  if (file.endsWith(".md")) return read(file)
  const body = isFolder(file) ? folderListing(file) : codeBlock(file)
  // Sources and folders are left out of the search, and have no outline and no links to neighbouring pages.
  const frontMatter = "search: false\naside: false\nprev: false\nnext: false"
  return `---\n${frontMatter}\n---\n\n# ${path.basename(file)}\n\n\`${file}\`\n\n${body}\n`
}

/** Replaces the contents of `directory` with all pages and images of the site, as the input for VitePress. */
export const writePages = (directory: string): void => {
  fs.rmSync(directory, { recursive: true, force: true })
  // This set is the work list: a loop over a Set also visits the files that are added while it runs.
  const files = new Set([landingFile, indexFile])
  for (const file of files) {
    // VitePress copies the contents of `public` to the root of the site.
    const target = path.join(directory, isImage(file) ? "public" : "", pathOnSite(file))
    fs.mkdirSync(path.dirname(target), { recursive: true })
    /** Adds the linked file to the work list, and returns the link's new target. */
    const followLink = (link: string): string => {
      const linked = resolveLink(file, link)
      files.add(linked)
      return pathOnSite(linked)
    }
    if (isImage(file)) {
      fs.copyFileSync(path.join(root, file), target)
    } else if (file.endsWith(".md") || isFolder(file)) {
      // `relink` replaces the target of each relative link with what `followLink` returns for it.
      fs.writeFileSync(target, relink(toMarkdown(file), followLink))
    } else {
      fs.writeFileSync(target, toMarkdown(file))
    }
  }
}

/**
 * Publishes the site as Markdown too, for language models. It copies each page that `writePages` has written
 * to `directory` into the built `site`, with the URL path `base` in front of its links. It also writes the
 * table of contents `llms.txt` (https://llmstxt.org), whose format the sections of docs/README.md already
 * have.
 */
export const writeMarkdown = (directory: string, site: string, base: string): void => {
  const readWithBase = (page: string): string =>
    relink(fs.readFileSync(path.join(directory, page), "utf8"), (link) => path.posix.join(base, link))
  for (const page of fs.globSync("**/*.md", { cwd: directory }))
    fs.writeFileSync(path.join(site, page), readWithBase(page))
  const indexText = readWithBase(pathOnSite(indexFile))
  const sections = indexText.slice(indexText.indexOf("## "))
  fs.writeFileSync(path.join(site, "llms.txt"), `# effect-raft\n\n> ${summary}\n\n${sections}`)
}

/** How many sections of the sidebar are open at first: the tutorials, the concepts and the first guides. */
const openSectionCount = 3

/**
 * VitePress's sidebar. It has a section for each `##` heading of docs/README.md, with an entry for each list
 * item that begins with a link.
 */
export const sidebar = () => {
  const sections = read(indexFile).split(/^## /m).slice(1)
  return sections.map((section, index) => ({
    text: section.split("\n", 1)[0]!,
    collapsed: index >= openSectionCount,
    items: Array.from(section.matchAll(/^- \[(.*?)\]\((.*?)\)/gm), ([, text, link]) => ({
      text: text!,
      link: pathOnSite(resolveLink(indexFile, link!)).replace(/(index)?\.md$/, "")
    }))
  }))
}
