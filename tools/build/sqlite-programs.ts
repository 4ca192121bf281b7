/**
 * Bundles the programs of the child process and of the worker threads of `@effect-raft/sqlite`, each into one
 * string. `node tools/build/sqlite-programs.ts` writes the module that the package publishes, and a bundle of
 * the workspace's sources gets it from `sqlitePlugin`.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { build, type Plugin } from "rolldown"
import * as ProgramUrls from "@effect-raft/sqlite/internal/ProgramUrls"

const sqlite = path.resolve(import.meta.dirname, "../../packages/sqlite")

/** Throws if the program imports another package, which would make it large and slow to start. */
const bundleProgram = async ([name, url]: [string, string]): Promise<string> => {
  const { output } = await build({
    input: fileURLToPath(url),
    platform: "node",
    external: (id) => !id.startsWith(".") && !path.isAbsolute(id),
    write: false,
    output: { format: "esm", minify: true, comments: false }
  })
  const [{ code, imports }] = output
  if (imports.length > 0) throw new Error(`The ${name}'s program must not import ${imports.join(", ")}`)
  return `export const ${name} = "data:text/javascript," + encodeURIComponent(${JSON.stringify(code)})\n`
}

/** Replaces `ProgramUrls.ts`. */
const buildModule = async (): Promise<string> =>
  (await Promise.all(Object.entries(ProgramUrls).map(bundleProgram))).join("")

export const sqlitePlugin: Plugin = {
  name: "sqlite-programs",
  load: (id) =>
    path.normalize(id) === path.join(sqlite, "src/internal/ProgramUrls.ts") ? buildModule() : null
}

if (import.meta.main) fs.writeFileSync(path.join(sqlite, "dist/internal/ProgramUrls.js"), await buildModule())
