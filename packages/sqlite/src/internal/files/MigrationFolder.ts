/** Reads the migrations that drizzle-kit has written to a folder. */
import { messageOf } from "@effect-raft/core/RaftError"
import * as Schema from "effect/Schema"
import type * as NodeFs from "node:fs"

const journalFile = "meta/_journal.json"

const Journal = Schema.fromJsonString(
  Schema.Struct({ entries: Schema.Array(Schema.Struct({ tag: Schema.String })) })
)

/** `file` is relative to the folder. */
interface Listed {
  readonly name: string
  readonly file: string
}

export const read = (
  folder: URL | string
): ReadonlyArray<{ readonly name: string; readonly sql: string }> => {
  // Not imported, so that a client in a browser can load the machine's class. Only a node needs the migrations.
  const fs = globalThis.process?.getBuiltinModule?.("node:fs")
  if (fs === undefined) return []
  const path =
    typeof folder === "string" ? folder : process.getBuiltinModule("node:url").fileURLToPath(folder)
  try {
    if (!fs.existsSync(path))
      throw new Error("there is no such folder. If this program is a bundle, copy the folder to that path")
    const found = listScripts(fs, path)
    const listed = fs.existsSync(`${path}/${journalFile}`) ? orderByJournal(fs, path, found) : found
    if (listed.length === 0)
      throw new Error(
        "it has no NAME.sql or NAME/migration.sql. Run drizzle-kit generate, or write the first one"
      )
    return listed.map(({ file, name }) => {
      if (!fs.existsSync(`${path}/${file}`)) throw new Error(`${file} is missing. Restore it`)
      return { name, sql: readText(fs, `${path}/${file}`) }
    })
  } catch (cause) {
    throw new Error(`Cannot read the migrations in ${path}: ${messageOf(cause)}`, { cause })
  }
}

/** A checkout on Windows has other line ends, and an editor may add a byte order mark. Neither must count as an edit. */
const readText = (fs: typeof NodeFs, file: string): string =>
  new TextDecoder().decode(fs.readFileSync(file)).replaceAll("\r\n", "\n")

const listScripts = (fs: typeof NodeFs, path: string): ReadonlyArray<Listed> =>
  fs
    .readdirSync(path)
    .filter((entry) => entry !== "meta" && !entry.startsWith("."))
    .flatMap((entry) => {
      if (fs.statSync(`${path}/${entry}`).isDirectory())
        return { name: entry, file: `${entry}/migration.sql` }
      return entry.endsWith(".sql") ? { name: entry.slice(0, -".sql".length), file: entry } : []
    })
    .toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }))

const orderByJournal = (
  fs: typeof NodeFs,
  path: string,
  found: ReadonlyArray<Listed>
): ReadonlyArray<Listed> => {
  const journal = Schema.decodeResult(Journal)(readText(fs, `${path}/${journalFile}`))
  if (journal._tag === "Failure")
    throw new Error(`${journalFile} is invalid, perhaps after a merge: ${journal.failure.message}`)
  const listed = journal.success.entries.map(({ tag }) => ({ name: tag, file: `${tag}.sql` }))
  const unlisted = found.find(({ file }) => !listed.some((each) => each.file === file))
  if (unlisted !== undefined)
    throw new Error(
      `${unlisted.file} is not in ${journalFile}, so it would never run. Delete it, or create it with drizzle-kit generate --custom`
    )
  return listed
}
