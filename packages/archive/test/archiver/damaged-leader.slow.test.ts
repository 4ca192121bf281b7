/**
 * The archive's backups are copies of the leader's state, which may turn out to be damaged. The members
 * compare digests (hashes) of their states, and one that differs from the majority is _outvoted_. The next
 * leader must then take a new backup, or every export of the latest state would start from the damaged one.
 *
 * The three nodes run on virtual time, with real SQLite databases and an object store in memory.
 */
import { SqlMachine } from "@effect-raft/sqlite"
import { Database } from "@effect-raft/sqlite/internal/sql/Database"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  intercept,
  layerArchiver,
  layerDigest,
  listHistories,
  logTo,
  unavailable
} from "../support/Archiving.ts"

class Total extends SqlMachine.Service<Total>()("Total", {
  migrations: ["CREATE TABLE total (n INT); INSERT INTO total VALUES (0)"],
  commands: {
    Add: {
      apply: (sql) => {
        sql.execute("UPDATE total SET n = n + 1")
      }
    }
  }
}) {}

it.effect(
  "after a leader with a damaged row is outvoted, a new backup makes the latest state export correctly",
  () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      let isDamaged = false
      // Backups fail until the damage is done, so that the first one in the archive is a copy of the damage.
      const app = layerArchiver(
        intercept(store, (request, name) => (!isDamaged && name.endsWith(".backup") ? unavailable : request))
      )
      const cluster = yield* TestCluster.make(Total, { size: 3, seed: "1", app, isDeterministic: false })
      yield* cluster.expectFailure("StateDiverged")
      const countBackups = Effect.map(listHistories(store), ([history]) => history!.backups.length)
      const write = Effect.andThen(cluster.client.Add(), cluster.advance("10 seconds"))
      yield* cluster.client.Add()

      // Change the leader's row without a command. The leader uploads its backup, and is then outvoted.
      const database = cluster.stateOf(yield* cluster.awaitLeader())
      assert(database instanceof Database)
      database.db.exec("UPDATE total SET n = 64")
      isDamaged = true
      yield* cluster.advance("10 seconds")
      expect(yield* countBackups).toBe(1)

      // The export compares its result with the digest of the majority, right up to its last entry.
      yield* Effect.andThen(write, write)
      const { checkedIndex, header } = yield* Archive.export(store, { at: "latest", machines: [Total] })
      expect(checkedIndex).toBe(header.snapshot.lastIndex)
      expect(yield* countBackups).toBe(2)
    }).pipe(Effect.provide(layerDigest), logTo([]))
)
