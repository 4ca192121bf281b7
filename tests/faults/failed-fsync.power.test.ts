/**
 * After a failed fsync, Linux keeps the pages in its cache and treats them as written. A restarted node can
 * still read them, so the hole shows only after the next power cut.
 */
import * as NodeFs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import { databasePort } from "@effect-raft/sqlite/internal/files/Files"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Disks from "./power/Disks.ts"

const blocker = await Effect.runPromise(Disks.findBlocker)

/** Opens a database whose position in the log is the number of its rows, which have 25 pages each. */
const open = Effect.fnUntraced(function* (directory: string, checkpointFrames: number = 4096) {
  const files = yield* databasePort({ checkpointFrames, maxFramesDuringCopy: 1e6 }).open(directory)
  const { db } = files.state
  let rows = files.recovered?.[0] ?? 0
  const commitRow = Effect.sync(() => {
    files.state.begin()
    db.exec(
      "CREATE TABLE IF NOT EXISTS rows (value BLOB); INSERT INTO rows VALUES (printf('%.100000c', 'x'))"
    )
    files.commit(Uint8Array.of(++rows))
  })
  return { ...files, commitRow, db }
})

const expectRows = Effect.fnUntraced(function* (directory: string, count: number) {
  const { db, recovered } = yield* open(directory)
  expect(recovered).toEqual(Uint8Array.of(count))
  expect(db.prepare("PRAGMA integrity_check(1)").get()).toEqual({ integrity_check: "ok" })
}, Effect.scoped)

describe.skipIf(blocker !== undefined)("a database keeps its flushed commits through a reboot", () => {
  Command.scenario("that follows a failed fsync of its WAL and a restart", () =>
    Effect.gen(function* () {
      const { disk, fillPool, freePool } = yield* Disks.makeThin
      yield* Effect.gen(function* () {
        const { commitRow, flush } = yield* open(disk)
        yield* Effect.all([commitRow, flush, fillPool, commitRow, Effect.flip(flush), freePool])
      }).pipe(Effect.scoped)
      yield* Effect.gen(function* () {
        const { commitRow, flush } = yield* open(disk)
        yield* Effect.all([commitRow, flush, Disks.shutDown(disk)])
      }).pipe(Effect.scoped)
      yield* Disks.remount(disk)
      yield* expectRows(disk, 3)
    })
  )

  Command.scenario("that follows a failed fsync in a checkpoint and the node's exit", () =>
    Effect.gen(function* () {
      const { disk, fillPool, freePool } = yield* Disks.makeThin
      const path = `${disk}/state.0.db`
      yield* Effect.gen(function* () {
        const { afterCommit, commitRow, flush } = yield* open(disk, 16)
        yield* commitRow
        // The reader makes the first checkpoint end early, and so without an fsync, as a concurrent commit
        // does.
        const reader = new DatabaseSync(path, { readOnly: true })
        reader.exec("BEGIN; SELECT count(*) FROM rows")
        yield* Effect.all([commitRow, afterCommit])
        yield* Command.until(Effect.sync(() => NodeFs.statSync(path).size > 100_000))
        yield* Effect.all([commitRow, commitRow, flush, fillPool])
        reader.close()
        yield* Effect.all([Effect.flip(afterCommit), freePool])
      }).pipe(Effect.scoped)
      yield* Disks.remount(disk)
      yield* expectRows(disk, 4)
    })
  )
})
