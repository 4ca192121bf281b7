/**
 * Builds our two web pages, each into a directory of static files:
 *
 * - The _learn page_ (`apps/learn`) teaches Raft with stories, which it plays in the browser.
 * - The _dashboard_ (`packages/dashboard/page`) shows a running cluster. A node serves it.
 *
 * The scripts `learn.ts`, `dashboard.ts` and `bundle.ts` call these functions, and so does the build of the
 * documentation site.
 */
import * as fs from "node:fs"
import { createRequire } from "node:module"
import * as os from "node:os"
import * as path from "node:path"
import { build } from "rolldown"
import { toHtml } from "./html.ts"
import { type Script, writePages } from "./learn-pages.ts"
import { writeLicences } from "./licences.ts"

const learnApp = path.resolve(import.meta.dirname, "../../apps/learn")
const dashboardPackage = path.resolve(import.meta.dirname, "../../packages/dashboard")

/** Returns the path of a file in one of the dashboard's dependencies. */
const resolveDependency = createRequire(path.join(dashboardPackage, "package.json")).resolve

/** The style sheet that both pages use. It refers to the font files that `buildPage` copies. */
const sharedStyles = path.join(dashboardPackage, "page/picture/look.css")

interface Page {
  /** The directory of the page's entry point, `main.tsx`. */
  readonly source: string
  /** The name of the bundled script, without `.js`. */
  readonly script: string
  readonly title: string
  /** What the page does. A browser without JavaScript shows this, followed by ", which needs JavaScript." */
  readonly purpose: string
  /** The style sheets, which are joined in this order into one `look.css`. */
  readonly styles: ReadonlyArray<string>
  /** Global names that the bundler replaces in the page's code, each with a JavaScript expression. */
  readonly define?: Record<string, string>
}

/** Replaces the contents of `directory` with the page's script, HTML, styles, fonts and licences. */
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

  // The font in its regular and its bold weight.
  const fonts: Array<string> = []
  for (const weight of [400, 700]) {
    const font = resolveDependency(`@fontsource/b612/files/b612-latin-${weight}-normal.woff2`)
    fs.copyFileSync(font, path.join(directory, `b612-${weight}.woff2`))
    fonts.push(font)
  }

  writeLicences(directory, output, fonts)
}

/**
 * Removes the indented lines of a script. They hold the output that the tests expect from each command, which
 * the page does not need.
 */
const withoutExpectedOutput = (script: string): string => script.replaceAll(/^ .*\n/gm, "")

/** Reads the scripts in a folder. The file `03-split-vote.txt` gets the name `split-vote`, after `prefix`. */
const scriptsIn = (folder: string, prefix = ""): ReadonlyArray<Script> =>
  fs
    .readdirSync(folder)
    .filter((file) => file.endsWith(".txt"))
    .toSorted()
    .map((file) => ({
      name: prefix + file.replace(/^\d+-|\.txt$/g, ""),
      text: withoutExpectedOutput(fs.readFileSync(path.join(folder, file), "utf8"))
    }))

/**
 * Replaces the contents of `directory` with the learn page and its text pages. The page contains the stories,
 * and the scenarios of the scripted tests, which it can play too.
 */
export const buildLearn = async (directory: string): Promise<void> => {
  const stories = scriptsIn(path.join(learnApp, "stories"))
  const scenarios = scriptsIn(path.resolve(learnApp, "../../tools/scripted/scripts"), "test/")
  await buildPage(directory, {
    source: path.join(learnApp, "src"),
    script: "learn",
    title: "Learn Raft",
    purpose: "This page runs Raft in your browser",
    styles: [sharedStyles, path.join(learnApp, "src/look.css"), path.join(learnApp, "src/reading.css")],
    define: { STORIES: JSON.stringify(stories), SCENARIOS: JSON.stringify(scenarios) }
  })
  writePages(directory, stories, scenarios)
}

/** Replaces the contents of `directory` with the dashboard. */
export const buildDashboard = (directory: string): Promise<void> =>
  buildPage(directory, {
    source: path.join(dashboardPackage, "page"),
    script: "dashboard",
    title: "effect-raft",
    purpose: "This page shows a cluster while it runs",
    styles: [
      resolveDependency("uplot/dist/uPlot.min.css"),
      sharedStyles,
      path.join(dashboardPackage, "page/look.css"),
      path.join(dashboardPackage, "page/workflows/look.css")
    ]
  })

/**
 * Builds the dashboard, and returns the code of a module that replaces the dashboard's `Page.ts` outside a
 * checkout. The module exports the contents of the built files in base64, by file name.
 */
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
