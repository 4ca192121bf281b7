/** Releases of a SQL machine that start in a cluster with real files. */
import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as FileCluster from "../support/FileCluster.ts"
import { First, Indexed, Unique } from "../support/Notes.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const three = ["n1", "n2", "n3"]

it.live(
  "a failing and an edited migration leave the cluster serving, and a corrected one is rolled out and back",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(three)
      const [first] = yield* Effect.forEach(three, (id) => cluster.start(id, First))
      let acknowledged = 0
      const add = Effect.map(Context.get(first!, First).Add(), () => acknowledged++)
      yield* Effect.andThen(add, add)
      let isWriting = true
      const writer = yield* Effect.forkChild(Effect.repeat(Effect.delay(add, 5), { while: () => isWriting }))

      const { failure } = Context.get(yield* cluster.start("n2", Unique), RaftNode.RaftNode)
      assert.match((yield* Effect.flip(failure)).message, /migration 2 \(by_text\).*UNIQUE constraint failed/)
      for (const id of ["n2", "n3"]) yield* Context.get(yield* cluster.start(id, Indexed), Indexed).Count()
      assert.propertyVal(yield* Effect.flip(cluster.start("n2", Unique)), "_tag", "MigrationChanged")
      const rolledBack = yield* cluster.start("n2", First)

      isWriting = false
      yield* Fiber.join(writer)
      assert.strictEqual(yield* Context.get(rolledBack, First).Count(), acknowledged)
      const { machines } = yield* Context.get(rolledBack, RaftNode.RaftNode).status
      assert.deepEqual(machines[0]!.migrations, { applied: 2, lastName: "by_text", listed: 1, failed: [] })
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

it.live("a database that differs at its start is blamed on damage or SQLite, not on a handler", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(three)
    const [first] = yield* Effect.forEach(three, (id) => cluster.start(id, First))
    const { Add, Count } = Context.get(first!, First)
    yield* Effect.andThen(Add(), Count())
    const path = NodePath.join(cluster.directoryOf("n1"), "state.0.db")
    // A backup commits the files.
    yield* Effect.scoped(Context.get(first!, RaftNode.RaftNode).backup)
    yield* cluster.stop("n1")
    const db = new DatabaseSync(path)
    db.exec("UPDATE notes SET text = 'damaged'")
    db.close()

    const { failure } = Context.get(yield* cluster.start("n1", Indexed), RaftNode.RaftNode)
    const { message, reason } = yield* Effect.flip(failure)
    assert.strictEqual(specificOf(reason)._tag, "StateDiverged")
    assert.match(message, /damaged.*versions? of SQLite/)
    assert.notInclude(message, "handler")
    // A node that fails its start check brings no migration.
    assert.strictEqual((yield* (yield* cluster.leader).status).machines[0]!.migrations!.applied, 1)
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
