/**
 * Tests that the database of a SQL machine loses no flushed commit because an fsync has once failed.
 *
 * After a failed fsync, Linux keeps the pages in its cache and treats them as written. A restarted node can
 * still read them, so the hole in the file shows only after the next reboot.
 *
 * No node runs here. The tests use the database's files directly, and closing their Scope stands for the
 * node's exit. The disk imitates a thin volume, which takes its blocks from a _pool_. While the pool is full,
 * a write of new blocks succeeds, but its fsync fails (see `power/Disks.ts`).
 */
import * as NodeFs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import { databasePort } from "@effect-raft/sqlite/internal/files/Files"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Disks from "./power/Disks.ts"

/** Why this host cannot run these tests, or `undefined` if it can. */
const blocker = await Effect.runPromise(Disks.findBlocker)

/** The size of a row that `commitRow` inserts. It takes 25 pages. */
const rowBytes = 100_000

/**
 * Opens the database in `directory`. Each commit stores a position, which `recovered` returns after a
 * restart. A node stores its position in the log there; `commitRow` stores the number of rows instead.
 *
 * `afterCommit` begins a checkpoint once the WAL has `checkpointFrames` pages. The default is never reached.
 */
const open = Effect.fnUntraced(function* (directory: string, checkpointFrames: number = 4096) {
  const files = yield* databasePort({ checkpointFrames, maxFramesDuringCopy: 1e6 }).open(directory)
  const { db } = files.state
  let rows = files.recovered?.[0] ?? 0
  const commitRow = Effect.sync(() => {
    files.state.begin()
    db.exec(
      `CREATE TABLE IF NOT EXISTS rows (value BLOB); INSERT INTO rows VALUES (printf('%.${rowBytes}c', 'x'))`
    )
    rows += 1
    files.commit(Uint8Array.of(rows))
  })
  return { ...files, commitRow, db }
})

/** Asserts that the database is intact, and that its last commit is that of row number `count`. */
const expectRows = Effect.fnUntraced(function* (directory: string, count: number) {
  const { db, recovered } = yield* open(directory)
  expect(recovered).toEqual(Uint8Array.of(count))
  expect(db.prepare("PRAGMA integrity_check(1)").get()).toEqual({ integrity_check: "ok" })
}, Effect.scoped)

describe.skipIf(blocker !== undefined)("a database keeps its flushed commits through a reboot", () => {
  Command.scenario("that follows a failed fsync of its WAL and a restart", () =>
    Effect.gen(function* () {
      const { disk, fillPool, freePool } = yield* Disks.makeThin

      // Row 1 is flushed. Row 2 is committed, but its flush fails, so it stays only in the page cache.
      yield* Effect.gen(function* () {
        const { commitRow, flush } = yield* open(disk)
        yield* Effect.all([commitRow, flush, fillPool, commitRow, Effect.flip(flush), freePool])
      }).pipe(Effect.scoped)

      // After the restart, row 3 is flushed behind row 2 in the WAL, and then the power is cut.
      yield* Effect.gen(function* () {
        const { commitRow, flush } = yield* open(disk)
        yield* Effect.all([commitRow, flush, Disks.shutDown(disk)])
      }).pipe(Effect.scoped)

      // The reboot empties the page cache.
      yield* Disks.remount(disk)
      yield* expectRows(disk, 3)
    })
  )

  Command.scenario("that follows a failed fsync in a checkpoint and the node's exit", () =>
    Effect.gen(function* () {
      const { disk, fillPool, freePool } = yield* Disks.makeThin
      const path = `${disk}/state.0.db`
      yield* Effect.gen(function* () {
        // With a limit of 16 pages, a single row is enough to begin a checkpoint.
        const { afterCommit, commitRow, flush } = yield* open(disk, 16)
        yield* commitRow

        // Run the first of the two checkpoints that reset the WAL. The reader lets it copy only row 1. It
        // ends early, and therefore without an fsync, as it would after a concurrent commit.
        const reader = new DatabaseSync(path, { readOnly: true })
        reader.exec("BEGIN; SELECT count(*) FROM rows")
        yield* Effect.all([commitRow, afterCommit])
        yield* Command.until(Effect.sync(() => NodeFs.statSync(path).size > rowBytes))

        // Rows 3 and 4 are flushed to the WAL. Then the second checkpoint copies the rest, and its fsync
        // fails.
        yield* Effect.all([commitRow, commitRow, flush, fillPool])
        reader.close()
        yield* Effect.all([Effect.flip(afterCommit), freePool])
      }).pipe(Effect.scoped)

      // The reboot empties the page cache.
      yield* Disks.remount(disk)
      yield* expectRows(disk, 4)
    })
  )
})
