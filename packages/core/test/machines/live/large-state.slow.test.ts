/**
 * A large state in nodes and remote clients. Work is counted: each check of a value takes 1/100 ms of the
 * node's clock.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Clock, Effect, Fiber, HashMap, Layer, Logger, Schema, Stream } from "effect"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as RemoteChannel from "../../../src/internal/service/client/RemoteChannel.ts"
import * as RemoteState from "../../../src/internal/machines/live/RemoteState.ts"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"
import { stepUnits } from "../../../src/internal/machines/state/WorkUnits.ts"
import * as MemoryClientTransport from "../../../src/internal/service/ports/MemoryClientTransport.ts"
import { RaftClientTransport } from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

const size = 4 * stepUnits

let work = 0
const spend = <A>(millis: number, result: A): A => {
  work += 100 * millis
  return result
}

class Big extends StateMachine.Service<Big>()("test/Big", {
  state: Schema.HashMap(Schema.Int, Schema.Int.check(Schema.makeFilter(() => ++work > 0))),
  initial: HashMap.empty(),
  commands: {
    Fill: {
      payload: { count: Schema.Int },
      apply: (_, { count }) => ({
        state: HashMap.fromIterable(Array.from({ length: count }, (_, n) => [n, n]))
      })
    },
    Set: {
      payload: { key: Schema.Int },
      apply: (state, { key }) => ({ state: HashMap.set(state, key, -1) })
    },
    Wait: { payload: { millis: Schema.Int }, apply: (state, { millis }) => spend(millis, { state }) }
  },
  queries: { Size: { success: Schema.Int, read: (state) => spend(200, HashMap.size(state)) } }
}) {}

const withWork = (clock: Clock.Clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(work) * 10_000n
  })

const oneNode = Big.layer({
  nodeId: "n1",
  members: { n1: "memory:1" },
  exactlyOnce: false,
  config: { requestTimeout: "1 minute" }
}).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))

/** Runs `effect`, and fails if one tick of the event loop does the work of more than a few steps. */
const inSmallTicks = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const [began, fiber] = [work, yield* Effect.forkChild(effect)]
  while (fiber.pollUnsafe() === undefined) {
    const before = work
    yield* Effect.yieldNow
    assert.isBelow(work - before, size)
  }
  const result = yield* Fiber.join(fiber)
  assert.isAtLeast(work - began, size)
  return result
})

/** The channel of a remote client of the only node. */
const remoteChannel = Effect.gen(function* () {
  const { listen, transport } = yield* MemoryClientTransport.make
  yield* listen("n1", (yield* RaftNode)["~clientService"])
  return yield* Effect.provideService(
    RemoteChannel.make(Big.key, { endpoints: ["n1"] }),
    RaftClientTransport,
    transport
  )
})

it.live("neither the node nor the client blocks for state() or a backup", () =>
  Effect.gen(function* () {
    const client = Big.internals.makeMethods(yield* remoteChannel)
    yield* client.Fill({ count: size })
    assert.strictEqual(HashMap.size(yield* inSmallTicks(client.state())), size)
    yield* inSmallTicks(Stream.runDrain((yield* (yield* RaftNode).backup).bytes))
  }).pipe(Effect.provide(oneNode), Effect.updateService(Clock.Clock, withWork))
)

it.effect("a snapshot is taken, sent and restored, and the digests agree", () =>
  Effect.gen(function* () {
    const config = {
      snapshotEveryEntries: 5,
      snapshotTrailingEntries: 0,
      consistencyCheckInterval: "1 second"
    } as const
    const cluster = yield* RaftTest.make(Big, { size: 3, seed: "1", config })
    yield* cluster.stop("n3")
    yield* cluster.client(Big).Fill({ count: stepUnits })
    for (let key = 0; key < 8; key++) yield* cluster.client(Big).Set({ key })
    yield* cluster.advance("1 second")
    yield* cluster.start("n3")
    yield* cluster.advance("2 seconds")
    yield* cluster.client(Big).Set({ key: -1 })
    yield* cluster.advance("1 second")
    assert.strictEqual(
      HashMap.size(yield* cluster.at(Big, "n3").state({ consistency: "stale" })),
      stepUnits + 1
    )
  })
)

it.live("a client whose connection breaks within a state gets a whole one from the next node", () =>
  Effect.gen(function* () {
    const [big, channel] = [yield* Big, yield* remoteChannel]
    yield* big.Fill({ count: size })
    const subscribe: typeof channel.subscribe = (options) =>
      Stream.concat(
        Stream.take(channel.subscribe(options), 2),
        Stream.unwrap(Effect.as(big.Fill({ count: stepUnits }), channel.subscribe(options)))
      )
    const state = yield* Big.internals.makeMethods({ ...channel, subscribe }).state()
    assert.strictEqual(HashMap.size(state), stepUnits)
  }).pipe(Effect.provide(oneNode))
)

const { machine } = Big.internals

const startCopy = () => {
  const instance = standalone(machine)
  const meta = {
    index: 1,
    term: 1,
    timestampMillis: 0,
    termStartMillis: 0,
    uptimeMillis: 0,
    machineVersion: 0
  }
  instance.apply({ _tag: "Fill", count: stepUnits } as never, meta as never)
  return instance
}

const drain = (next: () => Uint8Array | undefined) => {
  const items = []
  for (let bytes = next(); bytes !== undefined; bytes = next()) items.push(RemoteState.item.decode(bytes))
  return items
}

it("a node that is behind sends the state when it has reached the entry, also one without a change", () => {
  const instance = startCopy()
  let isReady = false
  const request = RemoteStreams.request.encode({ _tag: "State", index: 2 })
  const { next } = instance.subscribe(request, () => {
    isReady = true
  })
  assert.isUndefined(next())
  instance.view().reach(2)
  assert.isTrue(isReady)
  assert.isTrue(drain(next).at(-1)?.isLast)
})

it.live("a handler that blocks for a fifth of the election timeout is logged by name, once a minute", () => {
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel === "Warn" && warnings.push(String(message)))
  return Effect.gen(function* () {
    const big = yield* Big
    for (const millis of [0, 100, 100]) yield* big.Wait({ millis })
    yield* big.Size()
    work += 100 * 60_000
    yield* big.Wait({ millis: 100 })
    yield* Effect.yieldNow
    assert.deepStrictEqual(
      warnings.flatMap(
        (warning) => /^test.Big: (\w+) blocked the event loop for \d{3,} ms/.exec(warning)?.slice(1) ?? []
      ),
      ["Wait", "Size", "Wait"]
    )
  }).pipe(
    Effect.provide(Layer.provide(oneNode, Logger.layer([logger]))),
    Effect.updateService(Clock.Clock, withWork)
  )
})
