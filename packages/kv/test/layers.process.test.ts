/** The store's layers in the ways in which applications compose them. */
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
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { Kv } from "../src/Kv.ts"
import * as KvHttp from "../src/KvHttp.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as Txn from "../src/Txn.ts"

const nodeOf = (machine: Pick<typeof KvMachine, "layer"> = KvMachine) =>
  Layer.provide(
    machine.layer({ nodeId: "n1", members: { n1: "memory:1" }, config: LongTimeouts.soleConfig }),
    [Layer.fresh(RaftTransport.layerMemory), Layer.fresh(RaftStorage.layerMemory)]
  )

const value = new Uint8Array(1)

it.live("two stores in one process have their own keys and their own routes", () =>
  Effect.gen(function* () {
    const memoMap = yield* Layer.makeMemoMap
    const start = Effect.flatMap(Effect.scope, (scope) =>
      Layer.buildWithMemoMap(
        KvHttp.layer.pipe(
          Layer.provideMerge([Kv.layer, NodeHttp.layer({ listen: "127.0.0.1:0" })]),
          Layer.provide(nodeOf())
        ),
        memoMap,
        scope
      )
    )
    const [first, second] = yield* Effect.all([start, start])
    yield* Context.get(first, Kv).put("a", value)
    assert.isTrue(Option.isNone(yield* Context.get(second, Kv).get("a")))
    assert.isTrue(Context.get(second, NodeHttp.Server).hasRoute("GET", "/kv/a"))
  })
)

for (const [name, layer] of Object.entries<Layer.Layer<KvMachine, unknown>>({
  "a node": nodeOf(),
  "a node with another history": nodeOf(KvMachine.withHistory("1 MiB")),
  "the machine in memory": KvMachine.layerMemory
}))
  it.effect(`${name} expires leases without Kv.layer`, () =>
    Effect.gen(function* () {
      yield* Effect.forkScoped(Effect.forever(TestClock.adjust("50 millis")))
      const machine = Context.get(yield* Layer.build(Layer.orDie(layer)), KvMachine)
      yield* machine.Put({ key: "a", value, lease: yield* machine.LeaseGrant({ ttlMillis: 1000 }) })
      const entry = yield* Effect.repeat(machine.Get({ key: "a" }), {
        until: (found) => found === null,
        schedule: Schedule.spaced("500 millis"),
        times: 20
      })
      assert.isNull(entry)
    })
  )

it.live("the largest value fits with the longest key, a lease and a session", () =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const key = "k".repeat(4096)
    const lease = yield* kv.leases.grant("1 minute")
    yield* kv.put(key, new Uint8Array(kv.maxValueBytes), { lease })
    assert.lengthOf(Option.getOrThrow(yield* kv.get(key)).value, kv.maxValueBytes)
  }).pipe(Effect.provide(Layer.provide(Kv.layer, nodeOf())))
)

it.effect("a renewal does not wait for a session", () =>
  Effect.gen(function* () {
    yield* Effect.forkScoped(Effect.forever(TestClock.adjust("50 millis")))
    const context = yield* Layer.build(Layer.provideMerge(Kv.layer, nodeOf()))
    const [kv, node] = [Context.get(context, Kv), Context.get(context, RaftNode)]
    yield* kv.get("a")
    const before = (yield* node.status).lastIndex
    assert.strictEqual((yield* Effect.flip(kv.leases.renew(1n))).reason._tag, "LeaseNotFound")
    assert.strictEqual((yield* node.status).lastIndex, before + 1, "no entry has opened a session")
  })
)

it.live("a transaction without writes takes no entry of the log", () =>
  Effect.gen(function* () {
    const [kv, node] = [yield* Kv, yield* RaftNode]
    const revision = yield* kv.put("a", value)
    const read = yield* kv.txn({ if: [Txn.exists("a")], then: [Txn.txn({ then: [Txn.get("a")] })] })
    assert.deepInclude(read, { succeeded: true, revision })
    assert.strictEqual((yield* node.status).lastIndex, revision)
    const write = Txn.txn({ then: [Txn.put("b", value)] })
    assert.match((yield* Effect.flip((yield* KvMachine).ReadTxn(write))).message, /a query cannot write/)
  }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, nodeOf())))
)

it.effect("invalid options are refused with their name", () =>
  Effect.gen(function* () {
    const withoutNode = Layer.provide(Layer.effect(KvMachine, KvMachine), KvMachine.layerMemory)
    const refusal = (options: Parameters<typeof Kv.layerWith>[0]) =>
      Effect.map(
        Effect.flip(Layer.build(Layer.provide(Kv.layerWith(options), withoutNode))),
        ({ message }) => message
      )
    assert.match(yield* refusal({ quotaBytes: "3 GiB" }), /^quotaBytes: .* at most 2147483648 bytes/)
    assert.match(yield* refusal({ quotaBytes: "1 GiB" }), /^quotaBytes: only a node can set the quota/)
    assert.match(yield* refusal({ maxValueBytes: -1 }), /^maxValueBytes: invalid value -1/)
  })
)
