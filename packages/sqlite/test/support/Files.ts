/**
 * Helpers for tests that work on the real files of a SQLite database, mostly without a node.
 *
 * Such a test opens a `DatabasePort`, which gives it `Files`, and makes the calls that a node would make.
 * Each `commit` stores the changes together with a _position_, bytes in which a node records how far it has
 * applied the log.
 */
import type { Copy, Files, DatabasePort } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import type { Database } from "../../src/internal/sql/Database.ts"

/** The one table on which the helpers below work. */
export const schema = "CREATE TABLE rows (id INTEGER PRIMARY KEY, value BLOB)"

/**
 * Wraps a port so that it runs `script` whenever it opens files that have no commit yet. The script runs in
 * the open transaction, so the first commit stores it.
 */
export const withSchema = (
  databasePort: DatabasePort<Database>,
  script = schema
): DatabasePort<Database> => ({
  ...databasePort,
  open: (directory) =>
    Effect.tap(databasePort.open(directory), ({ recovered, state }) =>
      Effect.sync(() => {
        if (recovered !== undefined) return
        state.begin()
        state.db.exec(script)
        state.readSchema()
      })
    )
})

/** A new, empty directory, which is removed with its contents when the Scope closes. */
export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-sqlite-"))),
  (directory) => Effect.sync(() => NodeFs.rmSync(directory, { recursive: true }))
)

export const namesIn = (directory: string) => NodeFs.readdirSync(directory).toSorted()

/**
 * The sorted names of the files of an open database: the main file, the WAL's index and the WAL. The
 * generation is the number in their names.
 */
export const fileNamesOf = (generation: number) =>
  ["", "-shm", "-wal"].map((suffix) => `state.${generation}.db${suffix}`)

/** Adds a row with a value of `valueBytes` zeros, but doesn't commit it. */
export const addRow = ({ state }: Files<Database>, valueBytes = 1) => {
  state.begin()
  state.db.prepare("INSERT INTO rows (value) VALUES (zeroblob(?))").run(valueBytes)
}

export const countRows = ({ state }: Files<Database>) =>
  Number(state.db.prepare("SELECT count(*) AS count FROM rows").get()?.["count"])

/**
 * Adds a row and commits it. The position is one byte with the number of rows, so that a test can tell
 * whether a recovered position belongs to the recovered rows.
 */
export const commitRow = (files: Files<Database>, valueBytes = 1) =>
  Effect.suspend(() => {
    addRow(files, valueBytes)
    files.commit(Uint8Array.of(countRows(files)))
    return files.afterCommit
  })

/** The most that `streamCopy` reads at once. The number is arbitrary. */
const chunkBytes = 5000

/** Streams a copy of a database in chunks, as a node does when it sends a snapshot. */
export const streamCopy = (copy: Copy) =>
  Stream.unfold(0, (offset) =>
    offset === copy.sizeBytes
      ? Effect.undefined
      : Effect.map(copy.read(offset, chunkBytes), (chunk) => [chunk, offset + chunk.byteLength] as const)
  )

/** The bytes of a snapshot whose table has this many rows. */
export const snapshotOf = (rows: number) => {
  const db = new DatabaseSync(":memory:")
  db.exec(schema + "; INSERT INTO rows DEFAULT VALUES".repeat(rows))
  return Bytes.concat(CopyFormat.wrap(db.serialize()))
}

/**
 * Copies an open database's files into a temporary directory, and returns that. It then has what a crash of
 * the process would leave behind.
 *
 * A child process does the copying. If this process opened and closed the files, it would lose SQLite's locks
 * on them, because POSIX releases a process's locks on a file when it closes any descriptor of that file.
 */
export const copyAsAfterCrash = Effect.fnUntraced(function* (directory: string) {
  const copy = yield* temporaryDirectory
  // Windows refuses to read the locked bytes of the WAL's index, which SQLite rebuilds after a crash anyway.
  const copyScript = `const [, from, to] = process.argv
    for (const name of fs.readdirSync(from)) {
      const source = path.join(from, name)
      const isLocked = ${process.platform === "win32"} && name.endsWith("-shm")
      fs.writeFileSync(path.join(to, name), isLocked ? Buffer.alloc(fs.statSync(source).size) : fs.readFileSync(source))
    }`
  NodeChildProcess.execFileSync(process.execPath, ["-e", copyScript, directory, copy])
  return copy
})
