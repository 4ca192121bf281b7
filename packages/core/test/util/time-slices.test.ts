/**
 * Tests that a node handles many slow commands, queries and streams in _time slices_ of a few milliseconds,
 * between which it yields. Otherwise they would together block the event loop, and delay its heartbeats.
 *
 * The node is a real single voter with in-memory storage. Its handlers only pretend to be slow: each call
 * adds a millisecond to `workedMillis`, and that is added to the node's monotonic clock. The tests measure
 * the same counter, so a slow host can't make a tick of the event loop seem longer.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { ClientAnswer, ClientRequest } from "../../src/internal/service/ports/RaftClientTransport.ts"
import * as BinaryCodec from "../../src/BinaryCodec.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import * as RemoteStreams from "../../src/internal/machines/live/RemoteStreams.ts"
import { makeShared, sliceMillis } from "../../src/internal/util/TimeSlice.ts"
import * as RaftStorage from "../../src/RaftStorage.ts"
import * as RaftTransport from "../../src/RaftTransport.ts"
import { RaftNode } from "../../src/RaftNode.ts"
import { specificOf } from "../../src/RaftError.ts"

/** The size of each load. Without time slices, it would block the event loop for this many milliseconds. */
const requestCount = 200

/** A single voter has no rival, so a short election timeout only starts it sooner. */
const config = { electionTimeout: 100, heartbeatInterval: 20, requestTimeout: "1 minute" } as const

/** The pretended time that all calls of `work` have taken so far, in all tests. */
let workedMillis = 0

/** Pretends that computing `result` has taken one millisecond. */
const work = <A>(result: A): A => {
  workedMillis += 1
  return result
}

/** Accepts a natural number at once, but takes a millisecond to refuse a negative one. */
const SlowNatural = Schema.Int.check(Schema.makeFilter((value) => value >= 0 || work(false)))

/** `Add` and `Get` take a millisecond to run. `Set` and `Get` take one to refuse a negative `id`. */
class Slow extends StateMachine.Service<Slow>()("test/Slow", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: { apply: (state) => work({ state: state + 1 }) },
    Set: { payload: { id: SlowNatural }, apply: (_, { id }) => ({ state: id }) }
  },
  queries: { Get: { payload: { id: SlowNatural }, success: Schema.Int, read: (state) => work(state) } }
}) {}

/** A clock like `clock`, whose monotonic time also includes the pretended work. */
const withWork = (clock: Clock.Clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(workedMillis) * 1_000_000n
  })

/** Waits until the node has become the leader, by having it apply a command. */
const awaitLeader = Slow.use((slow) => slow.Add())

/** Runs `load` on a single node, and returns the most work that was done in one tick of the event loop. */
const measureLongestTickMillis = <E>(load: Load<E>) =>
  Effect.gen(function* () {
    yield* awaitLeader
    const workedBeforeLoadMillis = workedMillis
    const loadFiber = yield* Effect.forkChild(load)

    // This fiber runs once in each tick, until the load has finished.
    let longestTickMillis = 0
    while (loadFiber.pollUnsafe() === undefined) {
      const workedBeforeTickMillis = workedMillis
      yield* Effect.yieldNow
      longestTickMillis = Math.max(longestTickMillis, workedMillis - workedBeforeTickMillis)
    }
    yield* Fiber.join(loadFiber)

    // Short ticks would prove nothing if the handlers had not run for all requests.
    assert.isAtLeast(workedMillis - workedBeforeLoadMillis, requestCount)
    return longestTickMillis
  }).pipe(onSingleNode)

/** Provides a new node, whose clock includes the pretended work. */
const onSingleNode = <A, E>(test: Effect.Effect<A, E, Slow | RaftNode>) =>
  test.pipe(
    Effect.provide(
      Slow.layer({ nodeId: "n1", members: { n1: "memory:1" }, exactlyOnce: false, config }).pipe(
        Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
      )
    ),
    Effect.updateService(Clock.Clock, withWork)
  )

/** Sends `requestCount` requests, and waits for their answers. */
type Load<E = unknown> = Effect.Effect<unknown, E, Slow | RaftNode>

const ids = Array.from({ length: requestCount }, (_, id) => id)

/** Makes one call for each id, all at once, from the node's own process. */
const locally = <E>(call: (slow: Slow["Service"], id: number) => Effect.Effect<unknown, E>) =>
  Slow.use((slow) => Effect.forEach(ids, (id) => call(slow, id), { concurrency: "unbounded" }))

/**
 * Opens a connection to the node as a transport does for a remote client, but without a network.
 * `connection.take` hands the node a batch of requests, and `answers` collects what it sends back.
 */
const connectClient = Effect.gen(function* () {
  const node = yield* RaftNode
  const answers: Array<ClientAnswer> = []
  const connection = node["~clientService"].accept({
    machineName: Slow.key,
    answer: (answer) => {
      answers.push(answer)
    }
  })
  return { answers, connection }
})

/** Sends one request for each id in a single batch, as a remote client does, and waits for the answers. */
const remotely = (makeRequest: (id: number) => ClientRequest) =>
  Effect.gen(function* () {
    const { answers, connection } = yield* connectClient
    connection.take(ids.map(makeRequest))
    while (answers.length < requestCount) yield* Effect.yieldNow
    // A query is answered with `Done`, and a stream with an `Item`.
    assert.isTrue(answers.every(({ _tag }) => _tag === "Done" || _tag === "Item"))
  })

const encodeGet = (id: number) => Slow.internals.machine.query.encode({ _tag: "Get", id } as never)

/** Encodes a subscription to the answers of an encoded query. */
const encodeLiveQuery = (query: Uint8Array) => RemoteStreams.request.encode({ _tag: "Answers", query })

const loads: Record<string, Load> = {
  commands: locally((slow) => slow.Add()),
  "linearizable queries": locally((slow, id) => slow.Get({ id })),
  "stale queries": locally((slow, id) => slow.Get({ id }, { consistency: "stale" })),
  "linearizable queries of a remote client": remotely((id) => ({
    _tag: "Query",
    id,
    consistency: "linearizable",
    query: encodeGet(id)
  })),
  "stale queries of a remote client": remotely((id) => ({
    _tag: "Query",
    id,
    consistency: "stale",
    query: encodeGet(id)
  })),
  "streams of a remote client": remotely((id) => ({
    _tag: "Subscribe",
    id,
    // How much the node may send before the client asks for more. The first answer is much smaller.
    creditBytes: 1000,
    request: encodeLiveQuery(encodeGet(id))
  }))
}

it.live.each(Object.keys(loads))("many slow %s block the event loop for at most three time slices", (name) =>
  Effect.gen(function* () {
    const longestTickMillis = yield* measureLongestTickMillis(loads[name]!)
    assert.isAtMost(longestTickMillis, 3 * sliceMillis)
  })
)

/** An encoded command or query begins with a hash of this size, which names its method. */
const methodHashBytes = 4

/** Replaces the payload of an encoded `Set` or `Get` with `{ id: -1 }`, which its Schema refuses. */
const withNegativeId = (valid: Uint8Array) => {
  const payload = BinaryCodec.fromSchema(Schema.Struct({ id: Schema.Int })).encode({ id: -1 })
  return Uint8Array.of(...valid.subarray(0, methodHashBytes), ...payload)
}

// A batch is decoded without yielding. So instead of time slices, each batch has a limit of 50 ms for
// malformed requests (`maxMalformedMillis`), after which the node refuses the others without decoding them.
it.live("each batch of malformed commands or subscriptions is decoded only until its time is used up", () =>
  Effect.gen(function* () {
    yield* awaitLeader
    const command = withNegativeId(Slow.internals.machine.command.encode({ _tag: "Set", id: 0 } as never))
    const request = encodeLiveQuery(withNegativeId(encodeGet(0)))
    const batches = [
      { malformed: { _tag: "Propose", command }, decodingError: "InvalidCommand" },
      { malformed: { _tag: "Subscribe", creditBytes: 1, request }, decodingError: "InvalidQuery" }
    ] as const

    // Both batches use one connection, to show that the second is decoded although the first was cut short.
    const { answers, connection } = yield* connectClient
    for (const { decodingError, malformed } of batches) {
      const workedBeforeMillis = workedMillis
      connection.take(ids.map((id) => ({ ...malformed, id })))
      // Each request that is decoded costs a millisecond, so fewer than half of them were decoded.
      assert.isBelow(workedMillis - workedBeforeMillis, requestCount / 2)

      // All requests are refused: the first because it is malformed, and the last without being decoded.
      const batchAnswers = answers.splice(0)
      const reasons = batchAnswers.map((answer) => "reason" in answer && specificOf(answer.reason)?._tag)
      assert.strictEqual(reasons.length, requestCount)
      assert.strictEqual(reasons[0], decodingError)
      assert.strictEqual(reasons.at(-1), "Overloaded")
    }
  }).pipe(onSingleNode)
)

it.effect("when shared slices stop, a long chain of tasks that schedule each other runs to its end", () =>
  Effect.gen(function* () {
    // With slices of length 0, `serve` yields before each task, so it is interrupted with the chain
    // unfinished.
    const stoppedClock = () => 0
    const slices = yield* makeShared(stoppedClock, 0)

    // The chain is long enough to overflow the stack if each task were run inside the one that schedules it.
    let remainingTasks = 100_000
    const task = (): void => {
      remainingTasks -= 1
      if (remainingTasks > 0) slices.schedule(task)
    }
    slices.schedule(task)

    const serving = yield* Effect.forkChild(slices.serve, { startImmediately: true })
    yield* Fiber.interrupt(serving)
    assert.strictEqual(remainingTasks, 0)
  })
)
