/**
 * `pnpm docs:build`: writes the documentation site to `site`, and fails on a broken link.
 * `DOCS_BASE=/effect-raft/` builds it for that path of a host, as GitHub Pages needs.
 */
import { execSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as path from "node:path"
import { buildLearn } from "../../build/site.ts"
import { brokenLinks } from "./Links.ts"
import { root, writeMarkdown, writePages } from "./Pages.ts"

const project = path.join(root, "tools/docs/vitepress")

export const site = path.join(root, "site")

/** With a slash at both ends. */
export const baseOfEnvironment = (): string => path.posix.join("/", process.env["DOCS_BASE"] ?? "", "/")

const run = async (base: string, program: string, ...args: ReadonlyArray<string>): Promise<void> => {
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

export const build = async (base: string): Promise<void> => {
  execSync("pnpm install --frozen-lockfile --prefer-offline", { cwd: project, stdio: "inherit" })
  const pages = path.join(project, "pages")
  writePages(pages)
  // The theme takes its fonts from there, too.
  await buildLearn(path.join(pages, "public/learn"))
  // VitePress empties `site`, so the API reference waits elsewhere.
  const api = path.join(project, "api")
  await Promise.all([
    run(base, "vitepress/bin/vitepress.js", "build"),
    run(
      base,
      "typedoc/bin/typedoc",
      "--tsconfig",
      "../../api/tsconfig.json",
      "--out",
      api,
      "--titleLink",
      base
    )
  ])
  fs.renameSync(api, path.join(site, "api"))
  writeMarkdown(pages, site, base)
  const broken = brokenLinks(site, base)
  if (broken.length > 0) throw new Error(`The site has broken links:\n${broken.join("\n")}`)
}

if (import.meta.main) await build(baseOfEnvironment())
