/**
 * An index whose entries a different version of SQLite has computed is rebuilt before the database is used.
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

const position = Uint8Array.of(7)
const { open } = Files.databasePort()
const quietly = Effect.provideService(References.MinimumLogLevel, "None")
const check = ({ db }: Database) => db.prepare("PRAGMA integrity_check(1)").get()!["integrity_check"]

/** A directory and a snapshot of "SQLite 1", whose `abs()` returns its argument. */
const writeOld = Effect.fnUntraced(function* (index: string) {
  const directory = yield* temporaryDirectory
  const path = NodePath.join(directory, "state.0.db")
  const db = new DatabaseSync(path)
  db.function("abs", { deterministic: true }, (value) => value)
  db.exec(`CREATE TABLE t (a, b AS (abs(a))); INSERT INTO t VALUES (-1), (1); ${index}`)
  const snapshot = CopyFormat.wrap(db.serialize())
  snapshot[0]!.set(Buffer.from("SQLite 1".padEnd(32)), 24)
  db.exec(`PRAGMA journal_mode = WAL; ${Position.create}`)
  db.prepare(Position.write).run(position, CopyFormat.checksum(position, 0), "SQLite 1", "Node.js 1")
  db.close()
  return { directory, path, snapshot }
})

it.live.each(["(abs(a))", "(b)", "(a) WHERE abs(a) > 0"])(
  "an index on t %s is rebuilt at a start and in a snapshot",
  (terms) =>
    Effect.gen(function* () {
      const { directory, snapshot } = yield* writeOld(`CREATE INDEX "an ""odd"" name" ON t ${terms}`)
      const files = yield* open(directory)
      expect([check(files.state), files.recovered]).toEqual(["ok", position])
      // Without a commit of the node, so that the previous version also rebuilds it after a rollback.
      expect(files.state.db.prepare(Position.read).get()!["engine"]).toBe(
        `SQLite ${process.versions["sqlite"]}`
      )

      const switchState = yield* files.install(Stream.fromIterable(snapshot), position)
      switchState()
      expect(check(files.state)).toBe("ok")

      const restoration = Structure.make([]).restore({ index: 1, version: 0 })
      for (const chunk of snapshot) restoration.add(chunk)
      expect(check(restoration.finish(files.state))).toBe("ok")
    }).pipe(quietly)
)

it.live(
  "an index that cannot be rebuilt leaves the file as it was, and the error names the previous Node.js",
  () =>
    Effect.gen(function* () {
      const { directory, path } = yield* writeOld(
        "CREATE INDEX one ON t (b); CREATE UNIQUE INDEX two ON t (abs(a)); CREATE INDEX three ON t (b)"
      )
      const before = NodeFs.readFileSync(path)
      const { message } = yield* Effect.flip(Effect.scoped(open(directory)))
      expect(message).toMatch(/UNIQUE constraint failed: index 'two'.*\(1\) Start this node with Node\.js 1;/)
      expect(NodeFs.readFileSync(path).equals(before)).toBe(true)
    }).pipe(quietly)
)
