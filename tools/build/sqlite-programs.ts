/**
 * Embeds the two helper programs of `@effect-raft/sqlite` in the package: that of its child process, and that
 * of its worker threads.
 *
 * In a checkout, the package's `ProgramUrls.ts` points to their source files. An application's bundler would
 * not copy those files. So we replace that module with a generated one, which has each program as a `data:`
 * URL. There are two ways to do so:
 *
 * - `node tools/build/sqlite-programs.ts` overwrites the compiled module, which the package publishes.
 * - `sqlitePlugin` substitutes the module in a bundle that is built from the workspace's sources.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { build, type Plugin } from "rolldown"
import * as ProgramUrls from "@effect-raft/sqlite/internal/ProgramUrls"

const sqlitePackage = path.resolve(import.meta.dirname, "../../packages/sqlite")

/**
 * Bundles the program at `url`, and returns the line of the generated module that exports it as `name`.
 * Throws if the program imports another package, which would make it large and slow to start.
 */
const bundleProgram = async ([name, url]: [string, string]): Promise<string> => {
  const { output } = await build({
    input: fileURLToPath(url),
    platform: "node",
    // Leave packages out of the bundle, so that they show up in `imports` below.
    external: (id) => !id.startsWith(".") && !path.isAbsolute(id),
    write: false,
    output: { format: "esm", minify: true, comments: false }
  })
  const [{ code, imports }] = output
  if (imports.length > 0) throw new Error(`The ${name}'s program must not import ${imports.join(", ")}`)
  return `export const ${name} = "data:text/javascript," + encodeURIComponent(${JSON.stringify(code)})\n`
}

/** Returns the code of the module that replaces `ProgramUrls.ts`. It has the same exports. */
const buildModule = async (): Promise<string> =>
  (await Promise.all(Object.entries(ProgramUrls).map(bundleProgram))).join("")

/** A Rolldown plugin that loads the generated module in place of `ProgramUrls.ts`. */
export const sqlitePlugin: Plugin = {
  name: "sqlite-programs",
  load: (id) =>
    path.normalize(id) === path.join(sqlitePackage, "src/internal/ProgramUrls.ts") ? buildModule() : null
}

if (import.meta.main)
  fs.writeFileSync(path.join(sqlitePackage, "dist/internal/ProgramUrls.js"), await buildModule())
