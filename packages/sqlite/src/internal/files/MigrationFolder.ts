/**
 * Reads a folder of migrations as drizzle-kit, golang-migrate, dbmate, goose or Diesel write it. A down
 * script that ran would destroy data without an error, so whatever looks like the convention of another tool
 * is refused.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import type * as NodeFs from "node:fs"
import * as Rules from "../sql/Rules.ts"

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
  // Not imported, so that a client in a browser can load the machine's class. Only a node needs the
  // migrations.
  const fs = globalThis.process?.getBuiltinModule?.("node:fs")
  if (fs === undefined) return []
  const path =
    typeof folder === "string" ? folder : process.getBuiltinModule("node:url").fileURLToPath(folder)
  try {
    if (!fs.existsSync(path))
      throw new Error("there is no such folder. If this program is a bundle, copy the folder to that path")
    const found = listScripts(fs, path)
    const listed = fs.existsSync(`${path}/${journalFile}`)
      ? orderByJournal(fs, path, found)
      : orderByName(found)
    if (listed.length === 0)
      throw new Error(
        "it has no NAME.sql, NAME.up.sql, NAME/migration.sql or NAME/up.sql. Run drizzle-kit generate, or write the first one"
      )
    return listed.map(({ file, name }) => {
      if (!fs.existsSync(`${path}/${file}`)) throw new Error(`${file} is missing. Restore it`)
      return { name, sql: selectUpPart(file, readText(fs, `${path}/${file}`)) }
    })
  } catch (cause) {
    throw new Error(`Cannot read the migrations in ${path}: ${ErrorText.messageOf(cause)}`, { cause })
  }
}

/**
 * A checkout on Windows has other line ends, and an editor may add a byte order mark. Neither must count as
 * an edit.
 */
const readText = (fs: typeof NodeFs, file: string): string =>
  new TextDecoder().decode(fs.readFileSync(file)).replaceAll("\r\n", "\n")

const listScripts = (fs: typeof NodeFs, path: string): ReadonlyArray<Listed> =>
  fs
    .readdirSync(path)
    .filter((entry) => entry !== "meta" && !entry.startsWith("."))
    .flatMap((entry) => {
      if (fs.statSync(`${path}/${entry}`).isDirectory()) {
        const has = (script: string) => fs.existsSync(`${path}/${entry}/${script}.sql`)
        const isDiesel = !has("migration") && (has("up") || has("down"))
        return { name: entry, file: `${entry}/${isDiesel ? "up" : "migration"}.sql` }
      }
      if (/^\d.*\.(go|[cm]?[jt]s|py|rb|rs|php|sh)$/.test(entry))
        throw new Error(
          `${entry} looks like a migration written in code, which cannot run here. Write it in SQL, or move it out of the folder`
        )
      return /\.sql$/i.test(entry) ? { name: entry.replace(/(\.up)?\.sql$/i, ""), file: entry } : []
    })

/** The undo scripts of db-migrate, Postgrator, yoyo and Flyway, and Flyway's repeatable scripts. */
const unknownName = /(^|[._-])(down|undo|rollback|revert)\.|^(U[\d._]+|R)__/i

const numberOf = ({ name }: Listed): string | undefined => /^\d+/.exec(name)?.[0]

/** Leaves out the down scripts of golang-migrate, which pairs scripts by their number alone. */
const orderByName = (found: ReadonlyArray<Listed>): ReadonlyArray<Listed> => {
  const isDown = ({ file }: Listed) => file.endsWith(".down.sql")
  const scripts = found.filter((each) => !isDown(each))
  const numbers = new Set(scripts.map(numberOf))
  const orphan = found.find((each) => isDown(each) && !numbers.has(numberOf(each)))
  if (orphan !== undefined)
    throw new Error(`${orphan.file} has no up script. Restore the up script, or delete this file`)
  const unknown = scripts.find(({ file }) => !file.endsWith(".up.sql") && unknownName.test(file))
  if (unknown !== undefined)
    throw new Error(
      `${unknown.file} looks like a down script or a repeatable script of an unknown tool. Move it out of the folder, or rename it if it should run once`
    )
  const unnumbered = scripts.find((each) => numberOf(each) === undefined)
  if (unnumbered !== undefined && numbers.size > 1)
    throw new Error(
      `${unnumbered.file} has no number, unlike other scripts. Give it one, or move it out of the folder`
    )
  return scripts.toSorted(scripts.every(({ file }) => file.endsWith("/up.sql")) ? byDieselVersion : byNumber)
}

const byNumber = (a: Listed, b: Listed): number => a.name.localeCompare(b.name, "en", { numeric: true })

/** Diesel has written its timestamps with and without dashes, and compares them as text. */
const byDieselVersion = Order.mapInput(Order.String, ({ name }: Listed) =>
  name.split("_")[0]!.replaceAll("-", "")
)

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

/** The line with which dbmate or goose begins a part. */
const partDirective = /^\s*--\s*(?:migrate:|\+goose\s+)(up|down)\b/i
/**
 * These change nothing: SQLite finds the end of a statement itself, and what cannot run in a transaction is
 * refused anyway.
 */
const ignoredDirective = /^\s*--\s*\+goose\s+(StatementBegin|StatementEnd|NO TRANSACTION)\s*$/i
/**
 * Other or mistyped directives of these two, those of sql-migrate, tern and Atlas, and a heading such as "--
 * Down".
 */
const unknownDirective =
  /^\s*(?:--|\/\*)\W*(?:\+goose\b|\+migrate\b|migrate:\w|create above \/ drop below|(?:(?:goose|migrate)\W+)?(?:downs?|undo|rollback)(?: migration|\.sql)?\W*$)/i

/** A script without parts is returned as it is. */
const selectUpPart = (file: string, script: string): string => {
  const parts = { start: [] as Array<string>, up: [] as Array<string>, down: [] as Array<string> }
  let current = parts.start
  let hasUp = false
  for (const line of script.split("\n")) {
    const part = partDirective.exec(line)?.[1]?.toLowerCase()
    hasUp ||= part === "up"
    if (part !== undefined) current = part === "up" ? parts.up : parts.down
    else if (ignoredDirective.test(line)) continue
    else if (current !== parts.down && unknownDirective.test(line))
      throw new Error(
        `${file} has the unknown directive "${line.trim()}". Remove it along with any SQL that must not run, ` +
          'or mark the parts with "-- migrate:up" and "-- migrate:down"'
      )
    else current.push(line)
  }
  if (current === parts.start) return script
  if (!hasUp) throw new Error(`${file} has no up part. Begin one with "-- migrate:up" or "-- +goose Up"`)
  if (Rules.removeComments(parts.start.join("\n")).trim() !== "")
    throw new Error(`${file} has SQL before its first part. Move it into the up part`)
  return parts.up.join("\n").trim()
}
