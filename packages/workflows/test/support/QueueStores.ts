/** The stores of Effect and ours, which the same tests compare. */
import * as SqliteClient from "@effect/sql-sqlite-node/SqliteClient"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"

const sqlite = Layer.orDie(SqliteClient.layer({ filename: ":memory:" }))

/** `hasTestClock`: whether the time of the store is that of the test. SQLite has its own. */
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
