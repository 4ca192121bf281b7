/**
 * Bundles the program of the child process of `@effect-raft/sqlite` into one string. `node
 * tools/build/child.ts` writes the module that the package publishes, and a bundle of the workspace's sources
 * gets it from `childPlugin`.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { build, type Plugin } from "rolldown"

const sqlite = path.resolve(import.meta.dirname, "../../packages/sqlite")
const source = path.join(sqlite, "src/internal/child")

/**
 * Replaces `ProgramUrl.ts`. Throws if the program imports another package, which would make it large and slow
 * to start.
 */
export const programModule = async (): Promise<string> => {
  const { output } = await build({
    input: path.join(source, "main.ts"),
    platform: "node",
    external: (id) => !id.startsWith(".") && !path.isAbsolute(id),
    write: false,
    output: { format: "esm", minify: true, comments: false }
  })
  const [{ code, imports }] = output
  if (imports.length > 0) throw new Error(`The child's program must not import ${imports.join(", ")}`)
  return `export const url = "data:text/javascript," + encodeURIComponent(${JSON.stringify(code)})\n`
}

export const childPlugin: Plugin = {
  name: "sqlite-child",
  load: (id) => (path.normalize(id) === path.join(source, "ProgramUrl.ts") ? programModule() : null)
}

if (import.meta.main)
  fs.writeFileSync(path.join(sqlite, "dist/internal/child/ProgramUrl.js"), await programModule())
