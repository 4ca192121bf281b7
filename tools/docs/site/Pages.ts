/**
 * The pages of the site: the landing page, docs/README.md and everything that their links reach. A linked
 * source file becomes a highlighted page, so the site needs no git remote.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { relink } from "../../check/markdown/relink.ts"

export const root = path.resolve(import.meta.dirname, "../../..")

const index = "docs/README.md"
const landing = "tools/docs/landing.md"

export const summary =
  "Replicated state machines for Effect 4: a backend that survives the loss of a machine, with no database server."

const read = (file: string): string => fs.readFileSync(path.join(root, file), "utf8")
const isFolder = (file: string): boolean => fs.statSync(path.join(root, file)).isDirectory()
const isImage = (file: string): boolean => /\.(png|svg|gif|webp)$/.test(file)

/** The file to which a link in `from` leads. A folder stands for its README. */
const resolve = (from: string, link: string): string => {
  const file = path.posix.join(path.posix.dirname(from), link).replace(/\/$/, "")
  if (!fs.existsSync(path.join(root, file))) throw new Error(`${from}: ${link} does not exist`)
  const readme = path.posix.join(file, "README.md")
  return fs.existsSync(path.join(root, readme)) ? readme : file
}

const pathOnSite = (file: string): string => {
  if (file === landing) return "/index.md"
  if (file === "README.md") return "/overview.md"
  if (isImage(file)) return `/${file}`
  // VitePress skips names that begin with a dot.
  const visible = `/${file}`.replaceAll("/.", "/_")
  return file.endsWith(".md") ? visible.replace(/README\.md$/, "index.md") : `/source${visible}.md`
}

const languages: Partial<Record<string, string>> = {
  service: "ini",
  timer: "ini",
  env: "ini",
  conf: "ini",
  // Long generated files, whose colours would slow the build.
  json: "text",
  "": "text"
}

/** Examples and deployment files are meant to be copied, so their folders link to them. */
const listing = (folder: string): string =>
  fs
    .readdirSync(path.join(root, folder))
    .filter((name) => !["node_modules", "dist", ".DS_Store"].includes(name))
    .map((name) =>
      /^(deploy|examples|docs\/snippets)/.test(folder)
        ? `- [${name}](${path.posix.basename(folder)}/${name})`
        : `- \`${name}\``
    )
    .join("\n")

/** Copies the README's table of figures into the landing page, so that the two cannot differ. */
const addFigures = (markdown: string): string => {
  const table = /^\|.*PostgreSQL.*\n(?:\|.*\n)+/m.exec(read("README.md"))?.[0]
  if (table === undefined)
    throw new Error(`${landing}: README.md has no table with PostgreSQL in its heading`)
  return markdown.replace("<!-- the README's figures -->", () => table)
}

const toMarkdown = (file: string): string => {
  if (file === landing) return addFigures(read(file))
  if (file.endsWith(".md")) return read(file)
  const extension = path.extname(file).slice(1)
  const fence = "`".repeat(6)
  const body = isFolder(file)
    ? listing(file)
    : `${fence}${languages[extension] ?? extension}\n${read(file).trimEnd()}\n${fence}`
  const options = "search: false\naside: false\nprev: false\nnext: false"
  return `---\n${options}\n---\n\n# ${path.basename(file)}\n\n\`${file}\`\n\n${body}\n`
}

/** Replaces `directory` with the sources for VitePress. */
export const writePages = (directory: string): void => {
  fs.rmSync(directory, { recursive: true, force: true })
  // The loop also visits the files that are added while it runs.
  const files = new Set([landing, index])
  for (const file of files) {
    const target = path.join(directory, isImage(file) ? "public" : "", pathOnSite(file))
    fs.mkdirSync(path.dirname(target), { recursive: true })
    const follow = (link: string): string => {
      const linked = resolve(file, link)
      files.add(linked)
      return pathOnSite(linked)
    }
    if (isImage(file)) fs.copyFileSync(path.join(root, file), target)
    else if (file.endsWith(".md") || isFolder(file))
      fs.writeFileSync(target, relink(toMarkdown(file), follow))
    else fs.writeFileSync(target, toMarkdown(file))
  }
}

/**
 * For language models: puts each page of `directory` into `site` as Markdown, and lists them in `llms.txt`
 * (https://llmstxt.org), whose format the sections of docs/README.md already have.
 */
export const writeMarkdown = (directory: string, site: string, base: string): void => {
  const withBase = (page: string): string =>
    relink(fs.readFileSync(path.join(directory, page), "utf8"), (link) => path.posix.join(base, link))
  for (const page of fs.globSync("**/*.md", { cwd: directory }))
    fs.writeFileSync(path.join(site, page), withBase(page))
  const contents = withBase(pathOnSite(index))
  const sections = contents.slice(contents.indexOf("## "))
  fs.writeFileSync(path.join(site, "llms.txt"), `# effect-raft\n\n> ${summary}\n\n${sections}`)
}

/** A section for each heading of docs/README.md, with the first link of each list item. */
export const sidebar = () =>
  read(index)
    .split(/^## /m)
    .slice(1)
    .map((section, at) => ({
      text: section.split("\n", 1)[0]!,
      // Tutorials, concepts and the first guides are open.
      collapsed: at > 2,
      items: Array.from(section.matchAll(/^- \[(.*?)\]\((.*?)\)/gm), ([, text, link]) => ({
        text: text!,
        link: pathOnSite(resolve(index, link!)).replace(/(index)?\.md$/, "")
      }))
    }))
