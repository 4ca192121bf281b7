/**
 * Tests how an operator works with a SQL machine: backing it up and restoring it, exporting a backup as a
 * plain SQLite file, and dealing with a failed migration or a full disk.
 *
 * The node and the CLI run in the test's process, with real files and sockets. The state machine is `Notes`,
 * a table of texts. `nodeAt(spec)` is the layer of a one-node cluster that runs it, so each `Effect.provide`
 * of that layer starts the node on the same directory, and stops it afterwards.
 */
import { specificOf } from "@effect-raft/core/RaftError"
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
import { peerAddressOf, runSuccessfully, layerNode, Notes, schema } from "../support/Notes.ts"

scenario("a SQL machine's backup can be exported as a plain SQLite file, and restored to a new node", () =>
  Effect.gen(function* () {
    const original = (yield* Serving.nodeSpecs(1))[0]!
    const restored = (yield* Serving.nodeSpecs(1))[0]!
    const backup = NodePath.join(yield* temporaryDirectory, "notes.backup")

    // Back up a node with one note. `runSuccessfully` runs the CLI, and expects exit code 0.
    yield* Effect.gen(function* () {
      const notes = yield* Notes
      yield* notes.Add({ text: "before" })
      yield* runSuccessfully("backup", backup, "-e", original.url)
    }).pipe(Effect.provide(layerNode(original)))

    // The exported file has only the application's table, and a second export does not overwrite it.
    const exported = `${backup}.db`
    yield* runSuccessfully("inspect", backup, "--sqlite", exported)
    const db = new DatabaseSync(exported)
    expect(db.prepare("SELECT name FROM sqlite_schema").all()).toEqual([{ name: "notes" }])
    expect(db.prepare("SELECT text FROM notes").all()).toEqual([{ text: "before" }])
    db.close()
    const secondExport = yield* run(["inspect", backup, "--sqlite", exported])
    expect(secondExport.code).toBe(1)
    expect(secondExport.errorLines).toEqual([expect.stringContaining("already exists")])

    // The restored node has the old note, and keeps a new one across a restart.
    const memberFlags = ["--node-id", "n1", "--member", `n1=${peerAddressOf(restored)}`]
    yield* runSuccessfully("restore", backup, "--directory", restored.directory, ...memberFlags)
    const onRestoredNode = Effect.provide(layerNode(restored))
    yield* onRestoredNode(Notes.use(({ Add }) => Add({ text: "after" })))
    expect(yield* onRestoredNode(Notes.use(({ All }) => All()))).toEqual(["before", "after"])

    // A node begins with `state.0.db`, and each snapshot that it installs gets the next number. So the node
    // has installed the backup exactly once, and has left no other database file behind.
    const databaseFiles = NodeFs.readdirSync(restored.directory).filter((name) => name.startsWith("state"))
    expect(databaseFiles).toEqual(["state.1.db"])
    yield* runSuccessfully("inspect", restored.directory)
  })
)

scenario("status tells an operator why a migration has failed, until the operator asks for a retry", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!

    // The first release stores the same text twice.
    const addNote = Notes.use(({ Add }) => Add({ text: "same" }))
    yield* Effect.provide(Effect.andThen(addNote, addNote), layerNode(spec))

    // The next release adds a unique index on the text. That migration fails, and the node stops.
    const unique = { name: "unique", sql: "CREATE UNIQUE INDEX by_text ON notes (text)" }
    const NextRelease = SqlMachine.Service<Notes>()(Notes.key, { migrations: [schema, unique] })
    const awaitFailure = RaftNode.use(({ failure }) => Effect.flip(failure))
    const error = yield* Effect.provide(awaitFailure, layerNode(spec, NextRelease as never))
    expect(specificOf(error.reason)._tag).toBe("MigrationFailed")

    // After a rollback to the first release, the node works again, and remembers the failure.
    yield* Effect.gen(function* () {
      yield* addNote
      const statusText = Effect.map(
        run(["status", "-e", spec.url, ...LongTimeouts.clientFlags]),
        ({ outputLines }) => outputLines.join()
      )
      expect(yield* statusText).toMatch(
        /migrations applied: 1\n.*migration 2 \(unique\) failed.*UNIQUE constraint failed: notes.text/
      )

      // Anyone may read `/status`, so it leaves out the error, which could contain the application's data.
      const publicStatus: unknown = yield* Effect.promise(() =>
        fetch(`${spec.url}/status`).then((answer) => answer.json())
      )
      expect(publicStatus).toMatchObject({
        machines: [{ migrations: { applied: 1, failed: [{ error: null }] } }]
      })

      // A retry clears the failure. Naming an unknown state machine is wrong usage, which is exit code 2.
      const retry = (name: string) => run(["machine", "retry-migration", name, "-e", spec.url, "--json"])
      expect((yield* retry("unknown")).code).toBe(2)
      expect((yield* retry(Notes.key)).outputLines).toEqual(['{"hadFailed":true}'])
      expect((yield* retry(Notes.key)).outputLines).toEqual(['{"hadFailed":false}'])
      expect(yield* statusText).not.toContain("migration 2")
    }).pipe(Effect.provide(layerNode(spec)))
  })
)

scenario("a node whose database cannot grow stops, and has every acknowledged command after a restart", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const onNode = Effect.provide(layerNode(spec))
    const textThatNeedsNewPages = "x".repeat(50_000)
    yield* Effect.gen(function* () {
      const { Add } = yield* Notes
      const notesNode = yield* Notes.Node
      yield* Add({ text: "acknowledged" })

      // Forbid the database to grow. SQLite reports this limit as a full disk.
      yield* notesNode.read((state) => {
        assert(state instanceof Database)
        state.db.exec("PRAGMA max_page_count = 1")
      })

      // The leader runs a SQL command's handler before it appends the command to the log. It hits the limit
      // there, so the command has certainly had no effect.
      expect(yield* Effect.flip(Add({ text: textThatNeedsNewPages }))).toMatchObject({
        outcome: "none",
        reason: { _tag: "NodeStopped", cause: { _tag: "StorageFailure" } }
      })
      const { failure } = yield* RaftNode
      expect((yield* Effect.flip(failure)).message).toContain("disk is full")
    }).pipe(onNode)

    expect(yield* onNode(Notes.use(({ All }) => All()))).toEqual(["acknowledged"])
  })
)
