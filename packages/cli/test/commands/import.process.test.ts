/**
 * Tests `effect-raft import --sqlite`, which turns an existing SQLite file into a backup of a SQL machine.
 * The import from a real etcd is tested in tests/interop.
 *
 * The node and the CLI run in the test's process, with real files. The state machine is `Notes`, a table of
 * texts.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import { peerAddressOf, runSuccessfully, layerNode, Notes } from "../support/Notes.ts"

/**
 * Creates the database to import, alone in a new directory, and keeps it open until the Scope closes. Its
 * table is equivalent to that of `Notes`, but is declared in other words, as another tool would write it.
 */
const createDatabase = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const file = NodePath.join(directory, "app.db")
  const db = yield* Effect.acquireRelease(
    Effect.sync(() => new DatabaseSync(file)),
    (opened) => Effect.sync(() => opened.close())
  )
  db.exec(`CREATE TABLE "notes" ("id" integer PRIMARY KEY NOT NULL, "text" varchar(80) NOT NULL);
      INSERT INTO notes VALUES (1, 'imported')`)
  return { directory, file, backup: NodePath.join(directory, "app.backup") }
})

/** Says that the database belongs to `Notes`, and that it already has that state machine's only migration. */
const machineFlags = ["--machine", Notes.key, "--migrations", "1"]

scenario("import exits with 2 for invalid flags and with 1 for a missing file, and writes nothing", () =>
  Effect.gen(function* () {
    const { backup, directory, file } = yield* createDatabase
    const invalidFlags = {
      "no source": [],
      "no --machine": ["--sqlite", file],
      "no --migrations": ["--sqlite", file, "--machine", "a"],
      "two sources": ["--sqlite", file, "--machine", "a", "--from-etcd", "http://a"]
    }
    for (const [problem, flags] of Object.entries(invalidFlags))
      expect((yield* run(["import", ...flags, backup])).code, problem).toBe(2)

    const missingFile = `${file}2`
    const missing = yield* run(["import", "--sqlite", missingFile, ...machineFlags, backup])
    expect([missing.code, missing.errorLines]).toEqual([1, [expect.stringContaining("no such file")]])
    expect(NodeFs.readdirSync(directory)).toEqual(["app.db"])
  })
)

scenario("a node starts on an imported database only if its migrations describe the same schema", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const { backup, directory, file } = yield* createDatabase

    // Import the database, and restore the backup. `runSuccessfully` runs the CLI, and expects exit code 0.
    yield* runSuccessfully("import", "--sqlite", file, ...machineFlags, backup)
    expect(NodeFs.readdirSync(directory).toSorted()).toEqual(["app.backup", "app.db"])
    const memberFlags = ["--node-id", "n1", "--member", `n1=${peerAddressOf(spec)}`]
    yield* runSuccessfully("restore", backup, "--directory", spec.directory, ...memberFlags)

    // A node with another schema does not start, and names the differences. Its first start installs the
    // backup's database, and its second finds it already installed. Both must check the schema.
    const OtherSchema = SqlMachine.Service<Notes>()(Notes.key, {
      migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT); CREATE TABLE tags (name)"],
      commands: { Add: { apply: () => {} } }
    })
    const startWithOtherSchema = Effect.provide(Effect.void, layerNode(spec, OtherSchema as never))
    for (const start of ["first start", "second start"])
      expect(yield* Effect.flip(startWithOtherSchema), start).toMatchObject({
        _tag: "IncompatibleSchema",
        detail:
          'the column notes.text is "TEXT NOT NULL" in the database, but "TEXT" in the migrations; the table tags is only in the migrations'
      })

    // A node with the matching schema has the imported row. Each `onNode` starts the node, and stops it
    // again.
    const onNode = Effect.provide(layerNode(spec))
    yield* onNode(Notes.use(({ Add }) => Add({ text: "after" })))
    expect(yield* onNode(Notes.use(({ All }) => All()))).toEqual(["imported", "after"])
  })
)
