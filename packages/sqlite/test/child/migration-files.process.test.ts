/**
 * Tests how the files of a SQLite database work with the child process that runs their migrations. The files
 * and child processes are real, but there is no node: the tests make the calls that a node would make.
 * `migration.process.test.ts` has the tests with nodes.
 *
 * Each commit stores a _position_, bytes in which a node records how much of the log it has applied.
 * `withSchema` gives new files one table, and `commitRow` commits a row to it.
 */
import { afterEach, describe, expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { databasePort } from "../../src/internal/files/Files.ts"
import * as Position from "../../src/internal/files/Position.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { commitRow, temporaryDirectory, withSchema } from "../support/Files.ts"

const childProcess = process.getBuiltinModule("node:child_process")

afterEach(() => {
  vi.restoreAllMocks()
})

/** Returns a function that lists the names of the calls that were sent to the latest child process. */
const spyOnCallsToChild = () => {
  const { spawn } = childProcess
  let listRequests = (): ReadonlyArray<unknown> => []
  vi.spyOn(childProcess, "spawn").mockImplementation((...parameters) => {
    const child = spawn(...parameters)
    const send = vi.spyOn(child, "send")
    listRequests = () => send.mock.calls.map(([request]) => request)
    return child
  })
  // A request is an array that begins with the name of the call.
  return () => listRequests().map((request) => (request as ReadonlyArray<unknown>)[0])
}

describe("a migration of files gets the same time and random numbers as one of an in-memory database", () => {
  /** Runs a migration that stores the time and random numbers on both, and returns what each has stored. */
  const migrateBoth = Effect.gen(function* () {
    const scripts = [
      "CREATE TABLE t AS SELECT datetime('now') AS a, hex(randomblob(9)) AS b, random() % 999 AS c"
    ]
    const entry = { seed: "seed", timestampMillis: 1e12 }

    // The files get a table first, because a new database is migrated without a child process.
    const files = yield* withSchema(databasePort()).open(yield* temporaryDirectory)
    yield* commitRow(files)
    // For the files, `prepareMigration` runs the scripts, and `migrate` only adopts the result.
    const anyPosition = Uint8Array.of(2)
    yield* files.prepareMigration!(scripts, entry, anyPosition)
    files.state.migrate(scripts, entry)

    const memory = inMemory([])
    memory.migrate(scripts, entry)
    return { rowsInFiles: files.state.all`SELECT * FROM t`, rowsInMemory: memory.all`SELECT * FROM t` }
  })

  it.live("when it runs in the child process", () =>
    Effect.gen(function* () {
      const listCallsToChild = spyOnCallsToChild()
      const { rowsInFiles, rowsInMemory } = yield* migrateBoth
      expect(rowsInFiles).toEqual(rowsInMemory)
      expect(listCallsToChild()).toContain("migrate")
    })
  )

  it.live("when no child process can be started, so that it runs in the node's own process", () =>
    Effect.gen(function* () {
      const spawn = vi.spyOn(childProcess, "spawn").mockImplementation(() => {
        throw new Error("not permitted")
      })
      const { rowsInFiles, rowsInMemory } = yield* migrateBoth
      expect(rowsInFiles).toEqual(rowsInMemory)
      expect(spawn).toHaveBeenCalledOnce()
    })
  )
})

/** Opens new files that nobody has locked, commits a row, and closes them. */
const openAndCloseUnlockedFiles = Effect.scoped(
  Effect.gen(function* () {
    const files = yield* withSchema(databasePort()).open(yield* temporaryDirectory)
    yield* commitRow(files)
  })
)

it.live(
  "opening the files waits for an orphaned child process that has the write lock, and finds its commit",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const open = withSchema(databasePort()).open(directory)
      yield* Effect.scoped(Effect.flatMap(open, commitRow))

      // This connection stands for the child process of a node that has crashed. It is about to commit.
      const orphansPosition = Uint8Array.of(9)
      const orphan = new DatabaseSync(NodePath.join(directory, "state.0.db"))
      orphan.exec("BEGIN IMMEDIATE")
      orphan.prepare(Position.write).run(...Position.toValues(orphansPosition))

      // The opening takes longer than three openings of unlocked files, one after the other. Unlike a fixed
      // delay, this yardstick holds however slow the host is.
      const opening = yield* Effect.forkChild(open)
      yield* Effect.replicateEffect(openAndCloseUnlockedFiles, 3)
      expect(opening.pollUnsafe()?._tag).toBeUndefined()

      orphan.exec("COMMIT")
      orphan.close()
      expect((yield* Fiber.join(opening)).recovered).toEqual(orphansPosition)
    })
)
