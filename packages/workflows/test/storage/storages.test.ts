/**
 * Runs the tests of `StorageSuite.ts` twice: on our message and runner storages, with an in-memory state
 * machine, and on Effect's own SQL storages, with an in-memory SQLite database. The second run shows that the
 * suite expects the same behavior as Effect does. Each test gets new, empty storages.
 */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as SqliteClient from "@effect/sql-sqlite-node/SqliteClient"
import { RunnerStorage } from "effect/cluster/RunnerStorage"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as SqlMessageStorage from "effect/cluster/SqlMessageStorage"
import * as SqlRunnerStorage from "effect/cluster/SqlRunnerStorage"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { SqlClient } from "effect/sql/SqlClient"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"
import * as RaftRunnerStorage from "../../src/internal/storage/RaftRunnerStorage.ts"
import { LocalRunner } from "../../src/internal/storage/LocalRunner.ts"
import { describeStorage } from "../support/StorageSuite.ts"

describeStorage(
  "a replicated state machine",
  Effect.gen(function* () {
    const machine = Layer.fresh(ClusterMachine.layerMemory)
    const context = yield* Layer.build(
      Layer.provideMerge(Layer.merge(RaftRunnerStorage.layer, LocalRunner.layer), machine).pipe(Layer.fresh)
    )
    return {
      messages: yield* Effect.provideContext(Effect.orDie(RaftMessageStorage.makeEncoded({})), context),
      runners: Context.get(context, RunnerStorage),
      // The in-memory state machine takes its time from the test clock.
      expire: TestClock.adjust("1 hour")
    }
  })
)

describeStorage(
  "SQLite",
  Effect.gen(function* () {
    const services = Layer.mergeAll(
      SqliteClient.layer({ filename: ":memory:" }),
      NodeCrypto.layerDigest,
      ShardingConfig.layerDefaults
    )
    const context = yield* Layer.build(
      Layer.fresh(SqlRunnerStorage.layer.pipe(Layer.provideMerge(services), Layer.orDie))
    )
    const sql = Context.get(context, SqlClient)
    return {
      messages: yield* Effect.provideContext(SqlMessageStorage.makeEncoded(), context),
      runners: Context.get(context, RunnerStorage),
      // SQLite does not follow the test clock, so the rows are backdated instead.
      expire: Effect.orDie(
        Effect.andThen(
          sql`UPDATE cluster_locks SET acquired_at = DATETIME('now', '-1 hour')`,
          sql`UPDATE cluster_runners SET last_heartbeat = DATETIME('now', '-1 hour')`
        )
      )
    }
  })
)
