/** The archive's backups are copies of the leader's state, which may turn out to be damaged. */
import { SqlMachine } from "@effect-raft/sqlite"
import { Database } from "@effect-raft/sqlite/internal/sql/Database"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { intercept, layer, layerDigest, listHistories, logTo, unavailable } from "../support/Archiving.ts"

class Total extends SqlMachine.Service<Total>()("Total", {
  migrations: ["CREATE TABLE total (n INT); INSERT INTO total VALUES (0)"],
  commands: { Add: { apply: (sql) => void sql.execute("UPDATE total SET n = n + 1") } }
}) {}

it.effect(
  "after a leader with a damaged row is outvoted, the latest state does not depend on its backup",
  () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      let isDamaged = false
      const app = layer(
        intercept(store, (request, name) => (!isDamaged && name.endsWith(".backup") ? unavailable : request))
      )
      const cluster = yield* TestCluster.make(Total, { size: 3, seed: "1", app, isDeterministic: false })
      yield* cluster.expectFailure("StateDiverged")
      const countBackups = Effect.map(listHistories(store), ([history]) => history!.backups.length)
      const write = Effect.andThen(cluster.client.Add(), cluster.advance("10 seconds"))
      yield* cluster.client.Add()
      const database = cluster.stateOf(yield* cluster.awaitLeader())
      assert(database instanceof Database)
      database.db.exec("UPDATE total SET n = 64")
      isDamaged = true
      yield* cluster.advance("10 seconds")
      expect(yield* countBackups).toBe(1)

      yield* Effect.andThen(write, write)
      const { checkedIndex, header } = yield* Archive.export(store, { at: "latest", machines: [Total] })
      expect([checkedIndex, yield* countBackups]).toEqual([header.snapshot.lastIndex, 2])
    }).pipe(Effect.provide(layerDigest), logTo([]))
)
