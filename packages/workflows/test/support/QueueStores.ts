/**
 * Our `PersistedQueueStore` and two of Effect's. `queues/queue.test.ts` runs the same tests on all three, to
 * show that they behave alike.
 */
import * as SqliteClient from "@effect/sql-sqlite-node/SqliteClient"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"

const sqlite = Layer.orDie(SqliteClient.layer({ filename: ":memory:" }))

/**
 * The stores, by the name that they have in test titles. `hasTestClock` says whether a store follows the
 * `TestClock`. SQLite reads the real time, so a test can't make time pass for it.
 */
export const queueStores = {
  RaftPersistedQueue: {
    layer: RaftPersistedQueue.layer.pipe(Layer.provide(ClusterMachine.layerMemory)),
    hasTestClock: true
  },
  "Effect's in memory": { layer: PersistedQueue.layerStoreMemory, hasTestClock: true },
  "Effect's in SQLite": {
    layer: Layer.orDie(PersistedQueue.layerStoreSql()).pipe(Layer.provide(sqlite)),
    hasTestClock: false
  }
}
