/**
 * Tests that nodes and clients can close while they hold leases and locks, although the `TestClock` stands
 * still. No test here advances the clock, so a finalizer that waits for a timer makes its test hang (see
 * docs/decisions/still-clock.md).
 *
 * The _participants_ are three real nodes and a remote client. They are composed by hand from the in-memory
 * layers, as a user's test would do it, instead of by `TestCluster`.
 */
import { RaftClientTransport, RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Deferred, Effect, Exit, Layer, Logger, Scope } from "effect"
import { Kv } from "../src/Kv.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as Lock from "../src/Lock.ts"
import { sample } from "../../../tools/vitest/Scale.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }
const participantNames = ["n1", "n2", "n3", "client"]

/** The network and the storage that all participants share. Logging is off. */
const memory = Layer.mergeAll(
  RaftTransport.layerMemory,
  RaftStorage.layerMemory,
  RaftClientTransport.layerMemory,
  Logger.layer([])
)

/** `hold` takes one lease itself, and its lock takes another. */
const leasesPerParticipant = 2

/**
 * Starts a node or a client in a scope of its own. `hold` takes a lease and the named lock, and keeps both
 * until `close` closes that scope.
 */
const start = Effect.fnUntraced(function* <E, R>(machine: Layer.Layer<KvMachine, E, R>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const kv = Context.get(
    yield* Layer.buildWithScope(Layer.fresh(Layer.provide(Kv.layer, machine)), scope),
    Kv
  )
  const hold = Effect.fnUntraced(function* (lockName: string) {
    const isHeld = yield* Deferred.make<void>()
    yield* kv.lease("10 seconds")
    yield* Lock.withLock(lockName)(() =>
      Effect.andThen(Deferred.succeed(isHeld, undefined), Effect.never)
    ).pipe(Effect.provideService(Kv, kv), Effect.forkScoped)
    yield* Deferred.await(isHeld)
  }, Scope.provide(scope))
  return { kv, hold, close: Scope.close(scope, Exit.void) }
})

/** Starts all participants, and lets each hold a lock of its own. Returns a lookup by name. */
const startAll = Effect.gen(function* () {
  const network = yield* Layer.build(memory)
  const nodes = Object.keys(members).map((nodeId) =>
    Layer.provide(
      KvMachine.layer({ nodeId, members }),
      RaftClientTransport.layerMemoryServer({ listen: nodeId })
    )
  )
  const client = KvMachine.layerClient({ endpoints: Object.keys(members) })
  const participants = yield* Effect.forEach([...nodes, client], (layer) =>
    start<unknown, Layer.Success<typeof memory>>(layer)
  ).pipe(Effect.provide(network))
  yield* Effect.forEach(participants, ({ hold }, index) => hold(`lock ${index}`))
  return (name: string) => participants[participantNames.indexOf(name)]!
})

const closingOrders = [
  "n1 n2 n3 client",
  "client n3 n2 n1",
  "n2 n3 n1 client",
  "n2 n3 client n1",
  "n1 n3 n2 client",
  "n3 client n1 n2"
]

// These tests need no assertion: they pass if all participants have closed before the test's timeout.
for (const concurrency of sample([1, 2, 4]))
  it.effect.each(sample(closingOrders).map((order) => ({ order })))(
    `three nodes and a client close without a timer in the order $order, ${concurrency} at a time`,
    ({ order }) =>
      Effect.flatMap(startAll, (participant) =>
        Effect.forEach(order.split(" "), (name) => participant(name).close, { concurrency })
      ),
    60_000
  )

it.effect.each(["n1", "n2", "client"])("when only %s closes, its leases are revoked at once", (name) =>
  Effect.gen(function* () {
    const participant = yield* startAll
    // n3 stays up in all cases.
    const listLeases = participant("n3").kv.leases.list
    assert.lengthOf(yield* listLeases, 4 * leasesPerParticipant)
    yield* participant(name).close
    assert.lengthOf(yield* listLeases, 3 * leasesPerParticipant)
  })
)
