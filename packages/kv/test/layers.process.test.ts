/**
 * Tests the key-value store's layers in the ways in which applications compose them, and what the store needs
 * from a real node: timers, sessions and log entries. Each node is the only member of its cluster, and has
 * in-memory storage.
 *
 * A _session_ lets a node apply a retried command only once. Nodes use sessions by default, and opening one
 * takes a log entry.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as TestClock from "effect/testing/TestClock"
import * as HttpProbe from "../../../tests/support/HttpProbe.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { Kv } from "../src/Kv.ts"
import * as KvHttp from "../src/KvHttp.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as Txn from "../src/Txn.ts"

/**
 * Waits for the entries that a new node writes by itself, so that a test can count its own. The last one
 * switches the store to the version that has this command.
 */
const awaitNewestVersion = KvMachine.use((machine) =>
  machine.LeaseKeepAliveAll({ leases: [] }, { exactlyOnce: false })
)

/** A new node that is the only member of its cluster, and shares no storage or transport with another. */
const soleNode = (machine: Pick<typeof KvMachine, "layer"> = KvMachine) =>
  Layer.provide(
    machine.layer({ nodeId: "n1", members: { n1: "memory:1" }, config: LongTimeouts.soleConfig }),
    [Layer.fresh(RaftTransport.layerMemory), Layer.fresh(RaftStorage.layerMemory)]
  )

const value = new Uint8Array(1)

/** Advances the test clock in the background, so that the node can elect itself and its timers fire. */
const keepClockRunning = Effect.forkScoped(Effect.forever(TestClock.adjust("50 millis")))

it.live("two stores in one process have their own keys and their own routes", () =>
  Effect.gen(function* () {
    // The layers of one application share a memo map. If it built `Kv.layer` or `KvHttp.layer` only once, the
    // second store would get the keys of the first, or no routes.
    const memoMap = yield* Layer.makeMemoMap
    const startStore = Effect.flatMap(Effect.scope, (scope) =>
      Layer.buildWithMemoMap(
        KvHttp.layer.pipe(
          Layer.provideMerge([Kv.layer, NodeHttp.layer({ listen: "127.0.0.1:0" })]),
          Layer.provide(soleNode())
        ),
        memoMap,
        scope
      )
    )
    const [first, second] = yield* Effect.all([startStore, startStore])

    yield* Context.get(first, Kv).put("a", value)
    assert.isTrue(Option.isNone(yield* Context.get(second, Kv).get("a")))
    assert.isTrue(Context.get(second, NodeHttp.Server).hasRoute("GET", "/kv/a"))

    // The routes of each server lead to its own store.
    const getAt = (store: typeof first) =>
      HttpProbe.send({ port: Context.get(store, NodeHttp.Server).port, path: "/kv/a" })
    assert.strictEqual((yield* getAt(first)).status, 200)
    assert.strictEqual((yield* getAt(second)).status, 404)
  })
)

/** The layers that provide `KvMachine` with a local state. */
const machineLayers: Record<string, Layer.Layer<KvMachine, unknown>> = {
  "a node": soleNode(),
  "a node with a custom size of its change history": soleNode(KvMachine.withHistory("1 MiB")),
  "the in-memory state machine": KvMachine.layerMemory
}

for (const [name, layer] of Object.entries(machineLayers))
  it.effect(`${name} expires leases without Kv.layer`, () =>
    Effect.gen(function* () {
      yield* keepClockRunning
      const machine = Context.get(yield* Layer.build(Layer.orDie(layer)), KvMachine)
      const lease = yield* machine.LeaseGrant({ ttlMillis: 1000 })
      yield* machine.Put({ key: "a", value, lease })
      // Wait for the key to disappear, for up to ten times the lease's TTL.
      const entry = yield* Effect.repeat(machine.Get({ key: "a" }), {
        until: (found) => found === null,
        schedule: Schedule.spaced("500 millis"),
        times: 20
      })
      assert.isNull(entry)
    })
  )

it.live("a value of maxValueBytes fits in one command with the longest key, a lease and a session", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const longestKey = "k".repeat(4096)
    const lease = yield* kv.leases.grant("1 minute")
    yield* kv.put(longestKey, new Uint8Array(kv.maxValueBytes), { lease })
    assert.lengthOf(Option.getOrThrow(yield* kv.get(longestKey)).value, kv.maxValueBytes)
  }).pipe(Effect.provide(Layer.provide(Kv.layer, soleNode())))
)

// In a session, a renewal could wait behind other commands until its lease is lost.
it.effect("the renewal of a lease is sent without a session", () =>
  Effect.gen(function* () {
    yield* keepClockRunning
    const context = yield* Layer.build(Layer.provideMerge(Kv.layer, soleNode()))
    const kv = Context.get(context, Kv)
    const node = Context.get(context, RaftNode)
    yield* Effect.provide(awaitNewestVersion, context)
    const before = (yield* node.status).lastIndex

    // The lease does not exist, because a grant would have opened a session. The renewal takes a log entry
    // all the same.
    assert.strictEqual((yield* Effect.flip(kv.leases.renew(1n))).reason._tag, "LeaseNotFound")
    assert.strictEqual(
      (yield* node.status).lastIndex,
      before + 1,
      "a second entry would be the opening of a session"
    )
  })
)

it.live("a read-only transaction takes no log entry, and the query that runs it refuses writes", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const node = yield* RaftNode
    const machine = yield* KvMachine
    yield* awaitNewestVersion
    const revision = yield* kv.put("a", value)

    // A revision is the log index of a write, so the put must remain the last entry.
    const read = yield* kv.txn({ if: [Txn.exists("a")], then: [Txn.txn({ then: [Txn.get("a")] })] })
    assert.deepInclude(read, { succeeded: true, revision })
    assert.strictEqual((yield* node.status).lastIndex, revision)

    // `Kv` sends such a transaction as the query `ReadTxn`. A write through it would bypass the log.
    const write = Txn.txn({ then: [Txn.put("b", value)] })
    assert.match((yield* Effect.flip(machine.ReadTxn(write))).message, /a query cannot write/)
  }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, soleNode())))
)

it.effect("Kv.layerWith refuses an invalid option with a message that begins with its name", () =>
  Effect.gen(function* () {
    // Like a remote client, this layer provides the state machine's methods, but no node.
    const withoutNode = Layer.provide(Layer.effect(KvMachine, KvMachine), KvMachine.layerMemory)
    const errorMessage = (options: Parameters<typeof Kv.layerWith>[0]) =>
      Effect.map(
        Effect.flip(Layer.build(Layer.provide(Kv.layerWith(options), withoutNode))),
        ({ message }) => message
      )
    // The highest quota is 2 GiB.
    assert.match(yield* errorMessage({ quotaBytes: "3 GiB" }), /^quotaBytes: .* at most 2147483648 bytes/)
    assert.match(yield* errorMessage({ quotaBytes: "1 GiB" }), /^quotaBytes: only a node can set the quota/)
    assert.match(yield* errorMessage({ maxValueBytes: -1 }), /^maxValueBytes: invalid value -1/)
  })
)
