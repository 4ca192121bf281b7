/**
 * Tests that a large state is encoded, sent and decoded in small steps, so that it never blocks the event
 * loop of a node or a remote client, and that a handler which does block is logged. The nodes are real, with
 * storage and transports in memory.
 *
 * Work is counted instead of timed, so the results do not depend on the speed of the host. One _unit_ of work
 * is one check of a value against the state's Schema, which happens whenever that value is encoded or
 * decoded.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import { Clock, Effect, Fiber, HashMap, Layer, Schema, Stream } from "effect"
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
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

/** The number of entries in a large state. The library handles about `stepUnits` values in one step. */
const largeSize = 4 * stepUnits

/** The units of work so far, in all tests of this file. */
let workUnits = 0

/** On a clock from `withWorkAsTime`, this many units take one millisecond. */
const unitsPerMilli = 100

/** Moves the clocks from `withWorkAsTime` forward. A handler that does so seems to block the event loop. */
const advanceWorkClock = (millis: number): void => {
  workUnits += unitsPerMilli * millis
}

/** An integer whose check accepts every value, and counts one unit of work. */
const CountedInt = Schema.Int.check(
  Schema.makeFilter(() => {
    workUnits += 1
    return true
  })
)

/**
 * `Fill` replaces the state with `count` entries, and `Set` changes one. `Wait` and `Size` pretend to block.
 */
class Big extends StateMachine.Service<Big>()("test/Big", {
  state: Schema.HashMap(Schema.Int, CountedInt),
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
    Wait: {
      payload: { millis: Schema.Int },
      apply: (state, { millis }) => {
        advanceWorkClock(millis)
        return { state }
      }
    }
  },
  queries: {
    Size: {
      success: Schema.Int,
      read: (state) => {
        advanceWorkClock(200)
        return HashMap.size(state)
      }
    }
  }
}) {}

const nanosPerUnit = BigInt(1_000_000 / unitsPerMilli)

/**
 * Returns a clock whose monotonic time is that of `clock`, plus the time that the counted work stands for.
 */
const withWorkAsTime = (clock: Clock.Clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(workUnits) * nanosPerUnit
  })

const oneNode = Big.layer({
  nodeId: "n1",
  members: { n1: "memory:1" },
  exactlyOnce: false,
  config: { requestTimeout: "1 minute" }
}).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))

/**
 * Runs `effect`, which must process a whole large state. Fails if a single tick of the event loop does the
 * work for all of it.
 */
const assertRunsInSmallTicks = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const unitsAtStart = workUnits
  const fiber = yield* Effect.forkChild(effect)
  while (fiber.pollUnsafe() === undefined) {
    const unitsBeforeTick = workUnits
    yield* Effect.yieldNow
    assert.isBelow(workUnits - unitsBeforeTick, largeSize)
  }
  const result = yield* Fiber.join(fiber)
  // If the work had not been counted, the assertion above would prove nothing.
  assert.isAtLeast(workUnits - unitsAtStart, largeSize)
  return result
})

/**
 * Connects to `oneNode` as a remote client. `makeMethods` turns the resulting channel into the methods of
 * `Big`.
 */
const remoteChannel = Effect.gen(function* () {
  const { listen, transport } = yield* MemoryClientTransport.make
  yield* listen("n1", (yield* RaftNode)["~clientService"])
  return yield* Effect.provideService(
    RemoteChannel.make(Big.key, { endpoints: ["n1"] }),
    RaftClientTransport,
    transport
  )
})

describe("a large state", () => {
  it.live(
    "state() and a backup of a large state block the event loop of neither the node nor the client",
    () =>
      Effect.gen(function* () {
        const client = Big.internals.makeMethods(yield* remoteChannel)
        yield* client.Fill({ count: largeSize })
        assert.strictEqual(HashMap.size(yield* assertRunsInSmallTicks(client.state())), largeSize)
        const node = yield* RaftNode
        const backup = yield* node.backup
        yield* assertRunsInSmallTicks(Stream.runDrain(backup.bytes))
      }).pipe(Effect.provide(oneNode), Effect.updateService(Clock.Clock, withWorkAsTime))
  )

  it.effect("a node that was down catches up from a snapshot of several steps, and the digests agree", () =>
    Effect.gen(function* () {
      const config = {
        snapshotEveryEntries: 5,
        snapshotTrailingEntries: 0,
        consistencyCheckInterval: "1 second"
      } as const
      const cluster = yield* RaftTest.make(Big, { size: 3, seed: "1", config })

      // While n3 is down, the others apply enough commands to take a snapshot and compact their logs.
      yield* cluster.stop("n3")
      yield* cluster.client(Big).Fill({ count: stepUnits })
      for (let key = 0; key < config.snapshotEveryEntries + 3; key++) yield* cluster.client(Big).Set({ key })
      yield* cluster.advance("1 second")

      yield* cluster.start("n3")
      yield* cluster.advance("2 seconds")
      assert.include(cluster.trace().join("\n"), "InstallSnapshot")

      // n3 applies a new key on top of the restored state. The test cluster fails the test if digests differ.
      yield* cluster.client(Big).Set({ key: -1 })
      yield* cluster.advance("1 second")
      const stateOfN3 = yield* cluster.at(Big, "n3").state({ consistency: "stale" })
      assert.strictEqual(HashMap.size(stateOfN3), stepUnits + 1)
    })
  )

  it.live(
    "a client whose connection breaks in the middle of a state drops that part, and gets a whole new state",
    () =>
      Effect.gen(function* () {
        const big = yield* Big
        const channel = yield* remoteChannel
        yield* big.Fill({ count: largeSize })
        // Imitates a reconnection: the first subscription ends after two pieces of the state. Then the state
        // is replaced with a smaller one, and a second subscription sends that from its beginning.
        const subscribe: typeof channel.subscribe = (options) => {
          const interrupted = Stream.take(channel.subscribe(options), 2)
          const afterReconnect = Stream.unwrap(
            Effect.as(big.Fill({ count: stepUnits }), channel.subscribe(options))
          )
          return Stream.concat(interrupted, afterReconnect)
        }
        const state = yield* Big.internals.makeMethods({ ...channel, subscribe }).state()
        assert.strictEqual(HashMap.size(state), stepUnits)
      }).pipe(Effect.provide(oneNode))
  )
})

/** Returns a state of `Big` without a node around it, which has applied one `Fill` at log index 1. */
const makeFilledInstance = () => {
  const instance = standalone(Big.internals.machine)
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

/** Takes and decodes the pieces of the state that a subscription has ready. */
const drain = (next: () => Uint8Array | undefined) => {
  const items = []
  for (let bytes = next(); bytes !== undefined; bytes = next()) items.push(RemoteState.item.decode(bytes))
  return items
}

it("a node sends the state once it has applied the requested entry, even one that changes nothing", () => {
  const instance = makeFilledInstance()
  let isReady = false
  const request = RemoteStreams.request.encode({ _tag: "State", index: 2 })
  const { next } = instance.subscribe(request, () => {
    isReady = true
  })
  assert.isUndefined(next())

  // `reach` notes that an entry was applied, without changing the state.
  instance.view().reach(2)
  assert.isTrue(isReady)
  assert.isTrue(drain(next).at(-1)?.isLast)
})

/** The name of the handler that a warning blames for a stall of at least 100 ms, if it is such a warning. */
const blamedHandlerOf = (warning: string) =>
  /^test.Big: (\w+) blocked the event loop for \d{3,} ms/.exec(warning)?.[1]

it.live("a handler that blocks for a fifth of the election timeout is logged by name, once a minute", () => {
  // The default election timeout is 500 ms.
  const slowMillis = 100
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const big = yield* Big
    // Of these three, only the second is logged: the first is fast, and the third is in the same minute.
    for (const millis of [0, slowMillis, slowMillis]) yield* big.Wait({ millis })
    // Another handler has a limit of its own.
    yield* big.Size()
    // After a minute, `Wait` is logged again.
    advanceWorkClock(60_000)
    yield* big.Wait({ millis: slowMillis })

    // Warnings are logged by a fiber of their own.
    yield* Effect.yieldNow
    const blamed = logs
      .linesAt("Warn")
      .map(blamedHandlerOf)
      .filter((name) => name !== undefined)
    assert.deepStrictEqual(blamed, ["Wait", "Size", "Wait"])
  }).pipe(
    Effect.provide(Layer.provide(oneNode, logs.layer)),
    Effect.updateService(Clock.Clock, withWorkAsTime)
  )
})
