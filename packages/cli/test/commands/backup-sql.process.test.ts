/**
 * A state in SQLite with real files: backup, restore, a plain SQLite file, a failed migration, and a full
 * disk.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Database } from "@effect-raft/sqlite/internal/sql/Database"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { addressOf, expectDone, nodeAt, Notes, schema } from "../support/Notes.ts"
import { specificOf } from "@effect-raft/core/RaftError"

scenario("the backup of a state in SQLite becomes a plain SQLite file, and is restored", () =>
  Effect.gen(function* () {
    const [[first], [second]] = [yield* Serving.nodeSpecs(1), yield* Serving.nodeSpecs(1)]
    const backup = NodePath.join(yield* temporaryDirectory, "notes.backup")
    yield* Effect.gen(function* () {
      yield* (yield* Notes).Add({ text: "before" })
      yield* expectDone("backup", backup, "-e", first!.url)
    }).pipe(Effect.provide(nodeAt(first!)))

    yield* expectDone("inspect", backup, "--sqlite", `${backup}.db`)
    const db = new DatabaseSync(`${backup}.db`)
    expect(db.prepare("SELECT name FROM sqlite_schema").all()).toEqual([{ name: "notes" }])
    expect(db.prepare("SELECT text FROM notes").all()).toEqual([{ text: "before" }])
    db.close()
    const again = yield* run(["inspect", backup, "--sqlite", `${backup}.db`])
    expect([again.code, again.errorLines]).toEqual([1, [expect.stringContaining("already exists")]])

    const place = [
      "--directory",
      second!.directory,
      "--node-id",
      "n1",
      "--member",
      `n1=${addressOf(second!)}`
    ]
    yield* expectDone("restore", backup, ...place)
    const restored = Effect.provide(nodeAt(second!))
    yield* restored(Notes.use(({ Add }) => Add({ text: "after" })))
    expect(yield* restored(Notes.use(({ All }) => All()))).toEqual(["before", "after"])
    expect(NodeFs.readdirSync(second!.directory).filter((name) => name.startsWith("state"))).toEqual([
      "state.1.db"
    ])
    yield* expectDone("inspect", second!.directory)
  })
)

scenario("status tells an operator why a migration has failed, until the operator asks for a retry", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    const add = Notes.use(({ Add }) => Add({ text: "same" }))
    yield* Effect.provide(Effect.andThen(add, add), nodeAt(place!))
    const unique = { name: "unique", sql: "CREATE UNIQUE INDEX by_text ON notes (text)" }
    const Next = SqlMachine.Service<Notes>()(Notes.key, { migrations: [schema, unique] })
    const stopped = RaftNode.use(({ failure }) => Effect.flip(failure))
    expect(specificOf((yield* Effect.provide(stopped, nodeAt(place!, Next as never))).reason)._tag).toBe(
      "MigrationFailed"
    )
    yield* Effect.gen(function* () {
      yield* add
      expect(
        (yield* run(["status", "-e", place!.url, ...LongTimeouts.clientFlags])).outputLines.join()
      ).toMatch(
        /migrations applied: 1\n.*migration 2 \(unique\) failed.*UNIQUE constraint failed: notes.text/
      )
      // Everyone may ask for this, and an error may contain data.
      const open: unknown = yield* Effect.promise(() =>
        fetch(`${place!.url}/status`).then((answer) => answer.json())
      )
      expect(open).toMatchObject({ machines: [{ migrations: { applied: 1, failed: [{ error: null }] } }] })
      const retry = (name: string) => run(["machine", "retry-migration", name, "-e", place!.url, "--json"])
      expect((yield* retry("unknown")).code).toBe(2)
      expect((yield* retry(Notes.key)).outputLines).toEqual(['{"hadFailed":true}'])
      expect((yield* retry(Notes.key)).outputLines).toEqual(['{"hadFailed":false}'])
    }).pipe(Effect.provide(nodeAt(place!)))
  })
)

scenario("a node whose database cannot grow stops, and has every acknowledged command after a restart", () =>
  Effect.gen(function* () {
    const running = Effect.provide(nodeAt((yield* Serving.nodeSpecs(1))[0]!))
    const large = "x".repeat(50_000)
    yield* Effect.gen(function* () {
      const [{ Add }, node] = [yield* Notes, yield* Notes.Node]
      yield* Add({ text: "acknowledged" })
      // SQLite reports this limit as a full disk.
      yield* node.read((state) => {
        assert(state instanceof Database)
        state.db.exec("PRAGMA max_page_count = 1")
      })
      // The leader meets it while it evaluates the command, which therefore never reaches the log.
      expect(yield* Effect.flip(Add({ text: large }))).toMatchObject({
        outcome: "none",
        reason: { _tag: "NodeStopped", cause: { _tag: "StorageFailure" } }
      })
      expect((yield* Effect.flip((yield* RaftNode).failure)).message).toContain("disk is full")
    }).pipe(running)
    expect(yield* running(Notes.use(({ All }) => All()))).toEqual(["acknowledged"])
  })
)
