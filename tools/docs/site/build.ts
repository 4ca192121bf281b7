/**
 * `pnpm docs:build` writes the documentation site to the folder `site`, and fails if it has a broken link.
 * The site has three parts: the pages that VitePress builds from Markdown, the API reference that TypeDoc
 * builds (`/api/`), and the interactive Raft tutorial from apps/learn (`/learn/`).
 *
 * Set `DOCS_BASE=/effect-raft/` if the site will be served below that URL path, as it is on GitHub Pages.
 */
import { execSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as path from "node:path"
import { buildLearn } from "../../build/site.ts"
import { brokenLinks } from "./Links.ts"
import { root, writeMarkdown, writePages } from "./Pages.ts"

/** Has VitePress and TypeDoc. It is outside the workspace, so that only a build of the site installs them. */
const project = path.join(root, "tools/docs/vitepress")

/** The folder of the built site. */
export const site = path.join(root, "site")

/** The URL path of the site, from `DOCS_BASE`, with a slash at both ends. It is `/` by default. */
export const baseOfEnvironment = (): string => path.posix.join("/", process.env["DOCS_BASE"] ?? "", "/")

/** Runs a script from the project's `node_modules` with Node, and throws if it fails. */
const runTool = async (base: string, program: string, ...args: ReadonlyArray<string>): Promise<void> => {
  const child = spawn(
    process.execPath,
    [fs.realpathSync(path.join(project, "node_modules", program)), ...args],
    {
      cwd: project,
      stdio: ["ignore", "inherit", "inherit"],
      env: { ...process.env, NODE_ENV: "production", DOCS_BASE: base }
    }
  )
  await once(child, "close")
  if (child.exitCode !== 0) throw new Error(`${program} failed with ${child.exitCode ?? child.signalCode}`)
}

/** Builds the whole site for the URL path `base`. */
export const build = async (base: string): Promise<void> => {
  execSync("pnpm install --frozen-lockfile --prefer-offline", { cwd: project, stdio: "inherit" })

  const pages = path.join(project, "pages")
  writePages(pages)
  // VitePress copies `public` into the site. The site's theme also loads its fonts from `learn`.
  await buildLearn(path.join(pages, "public/learn"))

  // VitePress empties `site`, so TypeDoc, which runs at the same time, writes to another folder first.
  const api = path.join(project, "api")
  const typedocArgs = ["--tsconfig", "../../api/tsconfig.json", "--out", api, "--titleLink", base]
  await Promise.all([
    runTool(base, "vitepress/bin/vitepress.js", "build"),
    runTool(base, "typedoc/bin/typedoc", ...typedocArgs)
  ])
  fs.renameSync(api, path.join(site, "api"))
  writeMarkdown(pages, site, base)

  const broken = brokenLinks(site, base)
  if (broken.length > 0) throw new Error(`The site has broken links:\n${broken.join("\n")}`)
}

if (import.meta.main) await build(baseOfEnvironment())
