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

export const schema = "CREATE TABLE rows (id INTEGER PRIMARY KEY, value BLOB)"

/** Gives new files a schema, which their first commit stores. */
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

export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-sqlite-"))),
  (directory) => Effect.sync(() => NodeFs.rmSync(directory, { recursive: true }))
)

export const namesIn = (directory: string) => NodeFs.readdirSync(directory).toSorted()

export const filesOf = (generation: number) =>
  ["", "-shm", "-wal"].map((end) => `state.${generation}.db${end}`)

export const addRow = ({ state }: Files<Database>, valueBytes = 1) => {
  state.begin()
  state.db.prepare("INSERT INTO rows (value) VALUES (zeroblob(?))").run(valueBytes)
}

export const countRows = ({ state }: Files<Database>) =>
  Number(state.db.prepare("SELECT count(*) AS count FROM rows").get()?.["count"])

/** Adds a row, and commits with the number of rows as the position. */
export const commitRow = (files: Files<Database>, valueBytes = 1) =>
  Effect.suspend(() => {
    addRow(files, valueBytes)
    files.commit(Uint8Array.of(countRows(files)))
    return files.afterCommit
  })

export const bytesOf = (copy: Copy) =>
  Stream.unfold(0, (offset) =>
    offset === copy.sizeBytes
      ? Effect.undefined
      : Effect.map(copy.read(offset, 5000), (chunk) => [chunk, offset + chunk.byteLength] as const)
  )

export const snapshotOf = (rows: number) => {
  const db = new DatabaseSync(":memory:")
  db.exec(schema + "; INSERT INTO rows DEFAULT VALUES".repeat(rows))
  return Bytes.concat(CopyFormat.wrap(db.serialize()))
}

/**
 * The files as a crash of the process would leave them. Another process copies them, so that ours keeps its
 * locks.
 */
export const afterCrash = Effect.fnUntraced(function* (directory: string) {
  const copy = yield* temporaryDirectory
  // Windows refuses to read the locked bytes of the WAL's index, which SQLite rebuilds after a crash anyway.
  const copyFiles = `const [, from, to] = process.argv
    for (const name of fs.readdirSync(from)) {
      const source = path.join(from, name)
      const isLocked = ${process.platform === "win32"} && name.endsWith("-shm")
      fs.writeFileSync(path.join(to, name), isLocked ? Buffer.alloc(fs.statSync(source).size) : fs.readFileSync(source))
    }`
  NodeChildProcess.execFileSync(process.execPath, ["-e", copyFiles, directory, copy])
  return copy
})
