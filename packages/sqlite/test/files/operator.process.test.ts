/**
 * Tests what a node with a SQL machine does at a restart, after an operator has changed its release or its
 * directory. Each test runs a single node several times, with real files and on the real clock.
 */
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

const transportAndStorage = (directory: string) =>
  Layer.merge(RaftTransport.layerMemory, FileStorage.layer({ directory }))

const nodeOptions = {
  nodeId: "n1",
  members: { n1: "n1" },
  config: { ...LongTimeouts.soleConfig, snapshotEveryEntries: 1 }
}

/** Defines a release whose only migration is `schema`. `counts.applied` counts the runs of its handler. */
const defineRelease = (schema: string) => {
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
  const layer = (directory: string) => Layer.provide(Notes.layer(nodeOptions), transportAndStorage(directory))
  const add = Notes.use((notes) => notes.Add())
  /**
   * Starts a node, adds a note, and stops the node when its latest snapshot covers the whole log. That
   * snapshot has no data, and only records that the database file is durable up to there.
   *
   * Returns the note's id, which is also the number of notes in the database.
   */
  const startAndAdd = (directory: string) =>
    Effect.gen(function* () {
      const id = yield* add
      yield* Effect.repeat(FileAdmin.inspect(directory), {
        until: ({ log, snapshots }) => snapshots.at(-1)?.meta?.lastIndex === log!.lastIndex,
        schedule: Schedule.spaced(10)
      })
      return id
    }).pipe(Effect.provide(layer(directory)))
  return { counts, startAndAdd }
}

const schema = "CREATE TABLE notes (id INTEGER PRIMARY KEY)"

// The tests run concurrently, because they mostly wait for an idle node to take its snapshot.
describe.concurrent("a node with a directory", () => {
  it.live("a restart continues from the files, and applies no command again", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { startAndAdd, counts } = defineRelease(schema)
      assert.deepStrictEqual([yield* startAndAdd(directory), yield* startAndAdd(directory)], [1, 2])
      assert.strictEqual(counts.applied, 2)
    })
  )

  it.live("a node does not start with an edited migration, and starts again with the original one", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* defineRelease(schema).startAndAdd(directory)
      const error = yield* Effect.flip(defineRelease(`${schema} STRICT`).startAndAdd(directory))
      assert.match(error.message, /migration 1 of this release differs .* append the change/)
      assert.strictEqual(yield* defineRelease(schema).startAndAdd(directory), 2)
    })
  )

  it.live("a node whose database was deleted does not start, and inspect says so", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { startAndAdd } = defineRelease(schema)
      yield* startAndAdd(directory)
      const { stateFiles, verdict } = yield* FileAdmin.inspect(directory)
      assert.deepStrictEqual([stateFiles[0], verdict._tag], ["state.0.db", "Sound"])

      for (const name of namesIn(directory))
        if (name.startsWith("state")) NodeFs.rmSync(NodePath.join(directory, name))
      assert.strictEqual((yield* FileAdmin.inspect(directory)).verdict._tag, "Damaged")
      assert.include(
        (yield* Effect.flip(startAndAdd(directory))).message,
        "state files are missing or too old"
      )
    })
  )

  it.live("a node does not start with the database of another one", () =>
    Effect.gen(function* () {
      const own = yield* temporaryDirectory
      const other = yield* temporaryDirectory
      const { startAndAdd } = defineRelease(schema)
      yield* Effect.forEach([own, other], startAndAdd, { concurrency: 2 })
      NodeFs.copyFileSync(NodePath.join(other, "state.0.db"), NodePath.join(own, "state.0.db"))
      assert.include((yield* Effect.flip(startAndAdd(own))).message, "were written by another node")
    })
  )

  it.live("after FileAdmin.recover, a node keeps its rows through two starts", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const { startAndAdd } = defineRelease(schema)
      yield* startAndAdd(directory)
      // This is how an operator makes a new cluster from one node's directory, after losing the majority.
      const { continuesAfter } = yield* FileAdmin.recover({ directory })
      assert.deepStrictEqual([yield* startAndAdd(directory), yield* startAndAdd(directory)], [2, 3])
      assert.isAbove((yield* FileAdmin.inspect(directory)).log!.lastIndex, continuesAfter)
    })
  )
})
