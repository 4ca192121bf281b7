/**
 * A job whose command is refused by the quota waits for space, and neither repeats its work nor undoes it.
 */
import { fromReason, QuotaExceeded } from "@effect-raft/core/RaftError"
import { Heap } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

class Shop extends SqlMachine.Service<Shop>()("test/Shop", {
  migrations: ["CREATE TABLE files (bytes BLOB); CREATE TABLE orders (status TEXT)"],
  jobs: { Pay: { maxAttempts: 1, onFailure: "Cancel" } },
  commands: {
    Checkout: { apply: (_sql, _, meta) => meta.schedule("Pay", {}, { after: "1 minute" }) },
    Settle: {
      apply: (sql) => {
        sql.run`INSERT INTO orders VALUES ('paid')`
      }
    },
    Cancel: {
      apply: (sql) => {
        sql.run`INSERT INTO orders VALUES ('cancelled')`
      }
    },
    Fill: {
      apply: (sql) => {
        sql.run`INSERT INTO files VALUES (zeroblob(300000))`
      }
    },
    Free: {
      apply: (sql) => {
        sql.run`DELETE FROM files`
      }
    }
  },
  queries: {
    Orders: {
      success: Schema.Array(Schema.String),
      read: (sql) => sql.all<{ status: string }>`SELECT status FROM orders`.map(({ status }) => status)
    }
  }
}) {}

const settle = Shop.use((shop) => shop.Settle())

/** A cluster with one order, whose job charges and then does `record`. */
const checkOut = Effect.fnUntraced(function* <E>(record: Effect.Effect<void, E, Shop>) {
  const provider = { charges: 0 }
  const Pay = () => Effect.suspend(() => Effect.andThen(Effect.succeed(provider.charges++), record))
  const cluster = yield* RaftTest.make(Shop, {
    app: Shop.layerJobs({ Pay }),
    config: { diskQuotaBytes: "256 KiB" },
    timeoutScale: 20
  })
  const shop = cluster.client(Shop)
  yield* shop.Checkout()
  return { cluster, provider, shop }
})

it.effect.each([
  ["fails with the refusal", settle],
  ["dies with it", Effect.orDie(settle)],
  ["wraps it", Effect.mapError(settle, (cause) => new Error("could not settle", { cause }))]
] as const)("a job that %s runs again only when there is space, and keeps its attempts", ([, record]) =>
  Effect.gen(function* () {
    const { cluster, provider, shop } = yield* checkOut<Error>(record)
    yield* shop.Fill()
    yield* cluster.advance("20 minutes")
    assert.deepEqual([provider.charges, yield* shop.Orders()], [1, []])
    yield* shop.Free()
    yield* cluster.advance("10 seconds")
    assert.deepEqual([provider.charges, yield* shop.Orders()], [2, ["paid"]])
  })
)

it.effect("each new leader tries a waiting job once, which counts neither as an attempt nor as a crash", () =>
  Effect.gen(function* () {
    const { cluster, provider, shop } = yield* checkOut(settle)
    yield* shop.Fill()
    for (let round = 0; round < 4; round++) {
      yield* cluster.advance("2 minutes")
      const leader = yield* cluster.awaitLeader()
      yield* cluster.kill(leader)
      yield* cluster.start(leader)
    }
    yield* cluster.advance("2 minutes")
    assert.strictEqual(provider.charges, 5)
    yield* shop.Free()
    yield* cluster.advance("10 seconds")
    assert.deepEqual(yield* shop.Orders(), ["paid"])
  })
)

it.effect("a refusal does not count even if there is space by the time that the job ends", () =>
  Effect.gen(function* () {
    const { cluster, shop } = yield* checkOut(Effect.tapError(settle, () => Effect.sleep("1 minute")))
    yield* shop.Fill()
    yield* cluster.advance("90 seconds")
    yield* shop.Free()
    yield* cluster.advance("1 minute")
    assert.deepEqual(yield* shop.Orders(), ["paid"])
  })
)

it.effect("a job that fills the quota itself, again and again, backs off", () =>
  Effect.gen(function* () {
    const fillAndFree = Shop.use((shop) =>
      shop.Fill().pipe(
        Effect.andThen(Effect.sleep("1 second")),
        Effect.andThen(settle),
        Effect.tapError(() => shop.Free())
      )
    )
    const { cluster, provider, shop } = yield* checkOut(fillAndFree)
    yield* cluster.advance("20 minutes")
    assert.deepEqual(yield* shop.Orders(), [])
    assert.closeTo(provider.charges, 11, 1)
  })
)

it.effect("waiting jobs stop running when the quota is full again", () =>
  Effect.gen(function* () {
    const { cluster, provider, shop } = yield* checkOut(Effect.andThen(Effect.sleep("10 seconds"), settle))
    yield* Effect.replicateEffect(shop.Checkout(), 47)
    yield* shop.Fill()
    yield* cluster.advance("2 minutes")
    assert.strictEqual(provider.charges, 48)
    yield* shop.Free()
    yield* cluster.until("the jobs run again", () => provider.charges > 48)
    yield* shop.Fill()
    yield* cluster.advance("2 minutes")
    // Those that had begun, as many as the default concurrency.
    assert.strictEqual(provider.charges, 48 + 16)
  })
)

it.effect("in memory, a waiting job runs when a new version gives its command freesSpace", () => {
  const definition = { state: Schema.String, initial: "new", jobs: { Pay: {} } }
  const Settle = { apply: () => ({ state: "paid" }) }
  class V0 extends StateMachine.Service<V0>()("test/Order", {
    ...definition,
    commands: {
      Checkout: { freesSpace: true, apply: (state, _, meta) => (meta.schedule("Pay", {}), { state }) },
      Settle
    }
  }) {}
  class V1 extends StateMachine.Service<V1>()("test/Order", {
    previous: V0,
    commands: { Settle: { ...Settle, freesSpace: true } }
  }) {}
  const heap = {
    limitBytes: 1000,
    usedBytes: () => 500,
    allocatedBytes: () => 500,
    requestCollection: Effect.void
  }
  return Effect.gen(function* () {
    const app = V1.layerJobs({ Pay: () => V1.use((order) => order.Settle()) })
    const cluster = yield* RaftTest.make(V1, { startWith: V0, app, config: { memoryQuotaBytes: 400 } })
    const order = cluster.client(V1)
    yield* order
      .Checkout()
      .pipe(Effect.andThen(cluster.advance("1 second")), Effect.andThen(order.Checkout()))
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.deploy(nodeId, V1)
      yield* cluster.advance("10 seconds")
    }
    const { machines } = yield* cluster.node(yield* cluster.awaitLeader()).status
    assert.deepNestedInclude(machines[0], { isOverQuota: true, "schedule.count": 0 })
  }).pipe(Effect.provideService(Heap, heap))
})

it.effect.each([
  ["the quota of another cluster", false, fromReason(new QuotaExceeded({ resource: "disk" }))],
  ["another error while the machine is full", true, new Error("declined")]
] as const)("%s uses up an attempt", ([, isFull, error]) =>
  Effect.gen(function* () {
    const { cluster, provider, shop } = yield* checkOut<Error>(Effect.fail(error))
    if (isFull) yield* shop.Fill()
    yield* cluster.advance("2 minutes")
    assert.deepEqual([provider.charges, yield* shop.Orders()], [1, ["cancelled"]])
  })
)
