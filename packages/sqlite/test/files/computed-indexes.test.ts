/**
 * Tests that a _computed index_ is rebuilt before a node uses a database that another version of SQLite has
 * written. Such an index is on an expression or a virtual column, or is partial. Another version may have
 * computed different entries for it, and searches would then miss rows (see `files/ComputedIndexes`).
 *
 * The files are real. The other version, "SQLite 1", is imitated by a connection whose `abs()` returns its
 * argument unchanged.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import * as Files from "../../src/internal/files/Files.ts"
import * as Position from "../../src/internal/files/Position.ts"
import type { Database } from "../../src/internal/sql/Database.ts"
import * as Structure from "../../src/internal/sql/Structure.ts"
import { temporaryDirectory } from "../support/Files.ts"

/** Stands for the record of how much of the log a database has applied. The files don't interpret it. */
const position = Uint8Array.of(7)
const { open } = Files.databasePort()
const quietly = Effect.provideService(References.MinimumLogLevel, "None")

/** Returns "ok" unless the database is damaged, or an index does not match its table. */
const checkIntegrity = ({ db }: Database) => db.prepare("PRAGMA integrity_check(1)").get()!["integrity_check"]

/** Where a snapshot's header names the version of SQLite that has written it (see `CopyFormat`). */
const versionField = { offset: 24, bytes: 32 }

/**
 * Has "SQLite 1" write a table with the rows -1 and 1, and with these indexes. Returns the database both as a
 * node's directory and as a snapshot.
 */
const writeWithOldSqlite = Effect.fnUntraced(function* (createIndexes: string) {
  const directory = yield* temporaryDirectory
  const path = NodePath.join(directory, "state.0.db")
  const db = new DatabaseSync(path)
  db.function("abs", { deterministic: true }, (value) => value)
  db.exec(`CREATE TABLE t (a, b AS (abs(a))); INSERT INTO t VALUES (-1), (1); ${createIndexes}`)

  const snapshot = CopyFormat.wrap(db.serialize())
  const header = snapshot[0]!
  header.set(Buffer.from("SQLite 1".padEnd(versionField.bytes)), versionField.offset)

  // A node's file names its versions of SQLite and Node.js in the row that has its position.
  db.exec(`PRAGMA journal_mode = WAL; ${Position.create}`)
  db.prepare(Position.write).run(position, CopyFormat.checksum(position, 0), "SQLite 1", "Node.js 1")
  db.close()
  return { directory, path, snapshot }
})

// An index on an expression, one on a virtual column, and a partial one.
it.live.each(["(abs(a))", "(b)", "(a) WHERE abs(a) > 0"])(
  "an index on t %s from another SQLite version is rebuilt when the files are opened, and when a snapshot is loaded",
  (terms) =>
    Effect.gen(function* () {
      // The index's name needs quoting in the statement that rebuilds it.
      const { directory, snapshot } = yield* writeWithOldSqlite(
        `CREATE INDEX "an ""odd"" name" ON t ${terms}`
      )

      // A node starts on the old files.
      const files = yield* open(directory)
      expect(checkIntegrity(files.state)).toBe("ok")
      expect(files.recovered).toEqual(position)
      // The new version is recorded at once, before the node has committed anything. So if the operator went
      // back to the previous version now, that would rebuild the index too.
      expect(files.state.db.prepare(Position.read).get()!["engine"]).toBe(
        `SQLite ${process.versions["sqlite"]}`
      )

      // A database in files installs the old snapshot.
      const switchState = yield* files.install(Stream.fromIterable(snapshot), position)
      switchState()
      expect(checkIntegrity(files.state)).toBe("ok")

      // An in-memory database is restored from it.
      const restoration = Structure.make([]).restore({ index: 1, version: 0 })
      for (const chunk of snapshot) restoration.add(chunk)
      expect(checkIntegrity(restoration.finish(files.state))).toBe("ok")
    }).pipe(quietly)
)

it.live(
  "if an index cannot be rebuilt, opening fails, changes nothing, and tells the operator to go back to the previous Node.js",
  () =>
    Effect.gen(function* () {
      // With the real `abs()`, both rows have the same key in the unique index. It lies between two others,
      // so in either order one index has been rebuilt before the failure.
      const { directory, path } = yield* writeWithOldSqlite(
        "CREATE INDEX one ON t (b); CREATE UNIQUE INDEX two ON t (abs(a)); CREATE INDEX three ON t (b)"
      )
      const before = NodeFs.readFileSync(path)
      const { message } = yield* Effect.flip(Effect.scoped(open(directory)))
      expect(message).toMatch(/UNIQUE constraint failed: index 'two'.*\(1\) Start this node with Node\.js 1;/)
      expect(NodeFs.readFileSync(path).equals(before)).toBe(true)
    }).pipe(quietly)
)
