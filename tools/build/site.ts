/**
 * Builds the pages into directories of files for a web server: the one with the stories, and the dashboard of
 * a node.
 */
import * as fs from "node:fs"
import { createRequire } from "node:module"
import * as os from "node:os"
import * as path from "node:path"
import { brotliCompressSync } from "node:zlib"
import { build } from "rolldown"
import { toHtml } from "./html.ts"
import { type Script, writePages } from "./learn-pages.ts"
import { licencesFile, writeLicences } from "./licences.ts"

const learn = path.resolve(import.meta.dirname, "../../apps/learn")
const dashboard = path.resolve(import.meta.dirname, "../../packages/dashboard")
const resolve = createRequire(path.join(dashboard, "package.json")).resolve

interface Page {
  /** The directory of `main.tsx`. */
  readonly source: string
  readonly script: string
  readonly title: string
  /** For a browser without JavaScript: what the page needs it for. */
  readonly purpose: string
  /** What comes before and after the look that both pages have. */
  readonly styles: ReadonlyArray<string>
  readonly define?: Record<string, string>
}

/** Replaces what is in the directory. */
const buildPage = async (directory: string, page: Page): Promise<void> => {
  fs.rmSync(directory, { recursive: true, force: true })
  const { output } = await build({
    cwd: page.source,
    input: { [page.script]: "main.tsx" },
    platform: "browser",
    logLevel: "warn",
    transform: { define: page.define ?? {} },
    output: { dir: directory, entryFileNames: "[name].js", minify: true }
  })
  const body = `<body><noscript>${page.purpose}, which needs JavaScript.</noscript></body>`
  fs.writeFileSync(path.join(directory, "index.html"), toHtml({ ...page, body }))
  const styles = page.styles.map((file) => fs.readFileSync(file, "utf8"))
  fs.writeFileSync(path.join(directory, "look.css"), styles.join("\n"))
  const fonts = [400, 700].map((weight) => {
    const font = resolve(`@fontsource/b612/files/b612-latin-${weight}-normal.woff2`)
    fs.copyFileSync(font, path.join(directory, `b612-${weight}.woff2`))
    return font
  })
  writeLicences(directory, output, fonts)
}

const sharedLook = path.join(dashboard, "page/picture/look.css")

/** The scripts in a folder, without their traces. */
const scriptsIn = (folder: string, prefix = ""): ReadonlyArray<Script> =>
  fs
    .readdirSync(folder)
    .filter((file) => file.endsWith(".txt"))
    .toSorted()
    .map((file) => ({
      name: prefix + file.replace(/^\d+-|\.txt$/g, ""),
      text: fs.readFileSync(path.join(folder, file), "utf8").replaceAll(/^ .*\n/gm, "")
    }))

/** The page with the stories. */
export const buildLearn = async (directory: string): Promise<void> => {
  const stories = scriptsIn(path.join(learn, "stories"))
  const scenarios = scriptsIn(path.resolve(learn, "../../tools/scripted/scripts"), "test/")
  await buildPage(directory, {
    source: path.join(learn, "src"),
    script: "learn",
    title: "Learn Raft",
    purpose: "This page runs Raft in your browser",
    styles: [sharedLook, path.join(learn, "src/look.css"), path.join(learn, "src/reading.css")],
    define: { STORIES: JSON.stringify(stories), SCENARIOS: JSON.stringify(scenarios) }
  })
  writePages(directory, stories, scenarios)
}

/** The page that a node serves. */
export const buildDashboard = (directory: string): Promise<void> =>
  buildPage(directory, {
    source: path.join(dashboard, "page"),
    script: "dashboard",
    title: "effect-raft",
    purpose: "This page shows a cluster while it runs",
    styles: [
      resolve("uplot/dist/uPlot.min.css"),
      sharedLook,
      path.join(dashboard, "page/look.css"),
      path.join(dashboard, "page/workflows/look.css")
    ]
  })

/** The module that takes the place of the dashboard's `Page.ts`. */
export const dashboardModule = async (): Promise<string> => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "effect-raft-page-"))
  try {
    await buildDashboard(directory)
    const files = fs
      .readdirSync(directory)
      .map((name) => [name, fs.readFileSync(path.join(directory, name), "base64")])
    return `import * as Effect from "effect/Effect"\nexport const files = Effect.succeed(${JSON.stringify(Object.fromEntries(files))})\n`
  } finally {
    fs.rmSync(directory, { recursive: true })
  }
}

/**
 * Prints the compressed sizes of the files that a browser loads. Returns whether they are within the limit
 * together.
 */
export const checkSize = (directory: string, maxBytes: number): boolean => {
  const line = (name: string, bytes: number) =>
    `${name.padEnd(12)} ${(bytes / 1000).toFixed(1).padStart(6)} kB\n`
  let total = 0
  for (const file of fs.readdirSync(directory)) {
    if (file === licencesFile) continue
    const bytes = brotliCompressSync(fs.readFileSync(path.join(directory, file))).byteLength
    total += bytes
    process.stdout.write(line(file, bytes))
  }
  process.stdout.write(line(`of ${maxBytes / 1000} kB`, total))
  return total <= maxBytes
}
