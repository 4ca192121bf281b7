/**
 * Tests what nodes do with a field that the state's Schema lacks. They run on virtual time in a
 * `TestCluster`, because `RaftTest` would fail the command that stores the field.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { readMeta } from "../../../src/internal/machines/model/SnapshotMeta.ts"

const Narrow = Schema.Struct({ cents: Schema.Int })
const Wide = Schema.Struct({ cents: Schema.Int, currency: Schema.optional(Schema.String) })

type Payments = ReadonlyArray<typeof Wide.Type>

/** `Pay` stores its whole payload, whichever Schema the state has. */
const methods = {
  commands: {
    Pay: {
      payload: Wide,
      apply: (all: Payments, { cents, currency }: typeof Wide.Type) => ({
        state: [...all, { cents, currency }]
      })
    }
  },
  queries: { Currency: { success: Schema.String, read: (all: Payments) => all[0]?.currency ?? "none" } }
}

const define = StateMachine.Service<"Ledger">()
const Ledger = define("test/Ledger", { state: Schema.Array(Narrow), initial: [], ...methods })
const Declaring = define("test/Ledger", {
  previous: Ledger,
  state: Schema.Array(Wide),
  migrate: (all) => all,
  ...methods
})
const Removing = define("test/Ledger", {
  previous: Ledger,
  migrate: (all) => all.map(({ cents }) => ({ cents }))
})

/** Comes first in a node's list, so that it is the one that simulated database files hold. */
const Other = StateMachine.Service<"Other">()("test/Other", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
})

const path = "state[].currency"
const config = { snapshotEveryEntries: 10, snapshotTrailingEntries: 1 }

const inMemory = () => ({})
const besideDatabase = () => ({
  states: new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => assert.fail(what)
  })
})

/** Starts three nodes with `first`. `deploy` restarts one after the other with another version. */
const start = Effect.fnUntraced(function* (
  options: Partial<TestCluster.Options>,
  first: TestCluster.Version = Ledger
) {
  let program = first
  const logs = LogCapture.make()
  const cluster = yield* TestCluster.make([Other, Ledger], { size: 3, seed: "1", config, ...options }, () => [
    Other,
    program
  ]).pipe(Effect.provide(logs.layer))
  const deploy = Effect.fnUntraced(function* (next: TestCluster.Version) {
    program = next
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
    yield* cluster.advance("5 seconds")
  }, Effect.provide(logs.layer))
  /** Makes a snapshot due. */
  const fillLog = Effect.gen(function* () {
    for (let count = 0; count <= config.snapshotEveryEntries; count++) yield* cluster.client.Add()
    yield* cluster.advance("1 second")
  })
  const ledger = cluster.of(Ledger)
  const currencies = () =>
    cluster.nodeIds.map(
      (nodeId) => (cluster.hosted(nodeId, Ledger.key).replica.view().state as Payments)[0]?.currency
    )
  return { cluster, currencies, deploy, fillLog, ledger: ledger.client, logs }
})

const yen = { cents: 5000, currency: "JPY" }

describe.each([
  ["in memory", inMemory],
  ["beside a database", besideDatabase]
])("a state with an undeclared field, %s", (_, storage) => {
  it.effect("snapshots fail and name the field, which survives until a version declares it", () =>
    Effect.gen(function* () {
      const { cluster, currencies, deploy, fillLog, ledger, logs } = yield* start(storage())
      yield* ledger.Pay(yen)
      yield* fillLog
      assert.include(logs.linesAt("Warn").join(), `it would drop ${path} of test/Ledger`)
      const error = yield* Effect.flip(cluster.raftNode(cluster.nodeIds[0]!).takeSnapshot)
      assert.deepInclude(error.reason, { _tag: "SnapshotFailed", kind: "InvalidState" })

      // The first restart replays the log, and the last one loads a snapshot of the new version.
      for (const version of [Ledger, Declaring, Declaring]) {
        yield* deploy(version)
        assert.deepStrictEqual(currencies(), ["JPY", "JPY", "JPY"])
      }
      for (const nodeId of cluster.nodeIds) assert.isDefined(cluster.state(nodeId).snapshot)
    })
  )

  it.effect("snapshots are written again once a version has removed the field", () =>
    Effect.gen(function* () {
      const { cluster, deploy, ledger } = yield* start(storage())
      yield* ledger.Pay(yen)
      yield* deploy(Removing)
      assert.isAbove(yield* cluster.raftNode(cluster.nodeIds[0]!).takeSnapshot, 0)
    })
  )

  it.effect("clients read the state, and a backup is taken whose header names the field", () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* start(storage())
      yield* cluster.client.Add()
      yield* ledger.Pay(yen)
      const leader = yield* cluster.awaitLeader()
      assert.lengthOf(yield* cluster.of(Ledger).remote(Ledger, leader).state(), 1)

      const { chunks, meta } = yield* cluster.finish(
        "the backup",
        Scope.provide(cluster.hosted(leader).node.backup, yield* Effect.scope)
      )
      assert.isNotEmpty(yield* cluster.finish("its bytes", Stream.runCollect(chunks)))
      const sections = readMeta(meta).machines!.map(
        ({ droppedFields, name }) => [name, droppedFields] as const
      )
      assert.deepStrictEqual(Object.fromEntries(sections), { "test/Ledger": [path], "test/Other": undefined })
    })
  )

  it.effect("a follower that needs a snapshot never gets one without the field", () =>
    Effect.gen(function* () {
      const { cluster, currencies, deploy, fillLog, ledger } = yield* start(storage())
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.stop(follower)
      // The others compact their logs while their states still have no such field.
      for (let round = 0; round < 3; round++) yield* fillLog
      yield* ledger.Pay(yen)
      yield* cluster.start(follower)
      yield* cluster.advance("5 seconds")

      yield* deploy(Declaring)
      // A leader whose copy for the follower has failed waits 10 seconds before it makes another.
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(currencies(), ["JPY", "JPY", "JPY"])
    })
  )
})

it.effect(
  "the leader refuses a version whose migrate keeps a field that it has removed from the Schema",
  () =>
    Effect.gen(function* () {
      const Keeping = define("test/Ledger", {
        previous: Declaring,
        state: Schema.Array(Narrow),
        migrate: (all) => all,
        ...methods
      })
      const { cluster, deploy, ledger } = yield* start({}, Declaring)
      yield* cluster.advance("5 seconds")
      yield* ledger.Pay(yen)
      yield* cluster.expectFailure(/the upgrade to version 2 failed/)
      yield* deploy(Keeping)

      const { replica } = cluster.hosted(yield* cluster.awaitLeader(), "test/Ledger")
      assert.strictEqual(replica.version(), 1)
      assert.include(replica.upgradeFailure?.error, path)
    })
)
