/** What an operator does to the directory of a node between two starts. */
import { RaftTransport } from "@effect-raft/core"
import { FileAdmin, FileStorage } from "@effect-raft/storage-file"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { namesIn, temporaryDirectory } from "../support/Files.ts"

const nodeIn = (directory: string) => Layer.merge(RaftTransport.layerMemory, FileStorage.layer({ directory }))
const alone = { nodeId: "n1", members: { n1: "n1" }, config: LongTimeouts.soleConfig }

const notesWith = (schema: string) => {
  const counts = { applied: 0 }
  class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
    migrations: [schema],
    commands: {
      Add: {
        success: Schema.Int,
        apply: (sql) => {
          counts.applied++
          return { success: sql.get<{ id: number }>`INSERT INTO notes DEFAULT VALUES RETURNING id`!.id }
        }
      }
    }
  }) {}
  const layer = (directory: string) =>
    Layer.provide(
      Notes.layer({ ...alone, config: { ...alone.config, snapshotEveryEntries: 1 } }),
      nodeIn(directory)
    )
  const add = Notes.use((notes) => notes.Add())
  /** Runs a node that adds a note, until a mark covers that. Returns the note's id. */
  const addDurably = (directory: string) =>
    Effect.gen(function* () {
      const id = yield* add
      yield* Effect.repeat(FileAdmin.inspect(directory), {
        until: ({ log, snapshots }) => snapshots.at(-1)?.meta?.lastIndex === log!.lastIndex,
        schedule: Schedule.spaced(10)
      })
      return id
    }).pipe(Effect.provide(layer(directory)))
  return { Notes, counts, addDurably }
}

const schema = "CREATE TABLE notes (id INTEGER PRIMARY KEY)"

// Each start waits for the snapshot of an idle node.
describe.concurrent("a node with a directory", () => {
  it.live("a restart continues from the files, and applies no command again", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { addDurably, counts } = notesWith(schema)
      assert.deepStrictEqual([yield* addDurably(directory), yield* addDurably(directory)], [1, 2])
      assert.strictEqual(counts.applied, 2)
    })
  )

  it.live("a migration that was edited is refused", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* notesWith(schema).addDurably(directory)
      const error = yield* Effect.flip(notesWith(`${schema} STRICT`).addDurably(directory))
      assert.match(error.message, /migration 1 of this release differs .* append the change/)
      assert.strictEqual(yield* notesWith(schema).addDurably(directory), 2)
    })
  )

  it.live("a node whose database was deleted does not start, and inspect says so", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { addDurably } = notesWith(schema)
      yield* addDurably(directory)
      const { stateFiles, verdict } = yield* FileAdmin.inspect(directory)
      assert.deepStrictEqual([stateFiles[0], verdict._tag], ["state.0.db", "Sound"])
      for (const name of namesIn(directory))
        if (name.startsWith("state")) NodeFs.rmSync(NodePath.join(directory, name))
      assert.strictEqual((yield* FileAdmin.inspect(directory)).verdict._tag, "Damaged")
      assert.include(
        (yield* Effect.flip(addDurably(directory))).message,
        "state files are missing or too old"
      )
    })
  )

  it.live("a node does not start with the database of another one", () =>
    Effect.gen(function* () {
      const [own, other] = [yield* temporaryDirectory, yield* temporaryDirectory]
      const { addDurably } = notesWith(schema)
      yield* Effect.forEach([own, other], addDurably, { concurrency: 2 })
      NodeFs.copyFileSync(NodePath.join(other, "state.0.db"), NodePath.join(own, "state.0.db"))
      assert.include((yield* Effect.flip(addDurably(own))).message, "were written by another node")
    })
  )

  it.live("a recovered node keeps its rows, also at the start after that", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { addDurably } = notesWith(schema)
      yield* addDurably(directory)
      const { continuesAfter } = yield* FileAdmin.recover({ directory })
      assert.deepStrictEqual([yield* addDurably(directory), yield* addDurably(directory)], [2, 3])
      assert.isAbove((yield* FileAdmin.inspect(directory)).log!.lastIndex, continuesAfter)
    })
  )
})
