/**
 * Restarts nodes with releases of a SQL machine that differ in their migrations. The three nodes run in this
 * process, with real files and on the real clock. `cluster.start` restarts a node if it is running.
 *
 * The release `FirstRelease` has one migration, and its command `Add` always inserts the same text. `Unique`
 * and `Indexed` each add their own version of a second migration, "by_text". That of `Unique` creates a
 * unique index, and so fails if there are two notes. That of `Indexed` creates an ordinary index.
 */
import { RaftNode } from "@effect-raft/core"
import { specificOf } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as FileCluster from "../support/FileCluster.ts"
import { FirstRelease, Indexed, Unique } from "../support/Notes.ts"

const nodeIds = ["n1", "n2", "n3"]

it.live(
  "writes continue while a migration fails, its correction is rolled out, and a node is rolled back",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(nodeIds)
      const [n1] = yield* Effect.forEach(nodeIds, (id) => cluster.start(id, FirstRelease))

      // Add two notes, and keep adding more through n1, which is never restarted.
      let acknowledged = 0
      const add = Effect.map(Context.get(n1!, FirstRelease).Add(), () => {
        acknowledged += 1
      })
      yield* Effect.andThen(add, add)
      let isWriting = true
      const writer = yield* Effect.forkChild(Effect.repeat(Effect.delay(add, 5), { while: () => isWriting }))

      // The migration fails, which stops the node that has brought it.
      const { failure } = Context.get(yield* cluster.start("n2", Unique), RaftNode.RaftNode)
      assert.match((yield* Effect.flip(failure)).message, /migration 2 \(by_text\).*UNIQUE constraint failed/)

      // Roll out the corrected migration, and wait until each of the two nodes answers a query.
      for (const id of ["n2", "n3"]) {
        const upgraded = yield* cluster.start(id, Indexed)
        yield* Context.get(upgraded, Indexed).Count()
      }

      // `Unique` cannot start any more, because its second migration differs from the applied one.
      // `FirstRelease`, which merely lacks that migration, can.
      assert.propertyVal(yield* Effect.flip(cluster.start("n2", Unique)), "_tag", "MigrationChanged")
      const rolledBack = yield* cluster.start("n2", FirstRelease)

      // No write has failed or is lost, and n2 has the migration that its release does not list.
      isWriting = false
      yield* Fiber.join(writer)
      assert.strictEqual(yield* Context.get(rolledBack, FirstRelease).Count(), acknowledged)
      const { machines } = yield* Context.get(rolledBack, RaftNode.RaftNode).status
      assert.deepEqual(machines[0]!.migrations, { applied: 2, lastName: "by_text", listed: 1, failed: [] })
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

// A starting node compares the digest of its state with recorded ones, which is its _start check_. Only the
// leader runs a SQL machine's handlers, so an edited handler cannot be the cause of a difference.
it.live(
  "a node whose rows were changed while it was down stops, and blames damage or SQLite, not a handler",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(nodeIds)
      const [n1] = yield* Effect.forEach(nodeIds, (id) => cluster.start(id, FirstRelease))
      const { Add, Count } = Context.get(n1!, FirstRelease)
      yield* Effect.andThen(Add(), Count())

      // Change the note in n1's file. Taking a backup makes the node commit it to that file first.
      const path = NodePath.join(cluster.directoryOf("n1"), "state.0.db")
      yield* Effect.scoped(Context.get(n1!, RaftNode.RaftNode).backup)
      yield* cluster.stop("n1")
      const db = new DatabaseSync(path)
      db.exec("UPDATE notes SET text = 'damaged'")
      db.close()

      const { failure } = Context.get(yield* cluster.start("n1", Indexed), RaftNode.RaftNode)
      const { message, reason } = yield* Effect.flip(failure)
      assert.strictEqual(specificOf(reason)._tag, "StateDiverged")
      assert.match(message, /damaged.*versions? of SQLite/)
      assert.notInclude(message, "handler")

      // n1 has failed its start check, so the cluster has not applied the new migration of its release.
      const leader = yield* cluster.leader
      const { machines } = yield* leader.status
      assert.strictEqual(machines[0]!.migrations!.applied, 1)
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
