/**
 * Slow commands, queries and streams are handled in time slices, so that they do not block the event loop
 * together.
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

const count = 200

/** A single voter has no rival, so a short election timeout only starts it sooner. */
const config = { electionTimeout: 100, heartbeatInterval: 20, requestTimeout: "1 minute" } as const

/** Each call of a handler takes one millisecond of the node's clock. */
let workedMillis = 0
const work = <A>(result: A): A => {
  workedMillis += 1
  return result
}

const SlowNatural = Schema.Int.check(Schema.makeFilter((value) => value >= 0 || work(false)))

class Slow extends StateMachine.Service<Slow>()("test/Slow", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: { apply: (state) => work({ state: state + 1 }) },
    Set: { payload: { id: SlowNatural }, apply: (_, { id }) => ({ state: id }) }
  },
  queries: { Get: { payload: { id: SlowNatural }, success: Schema.Int, read: (state) => work(state) } }
}) {}

const withWork = (clock: Clock.Clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(workedMillis) * 1_000_000n
  })

/** Runs `load` on a single node, and returns the most work that was done in one tick of the event loop. */
const longestBlock = <E>(load: Effect.Effect<unknown, E, Slow | RaftNode>) =>
  Effect.gen(function* () {
    yield* (yield* Slow).Add()
    const [began, fiber] = [workedMillis, yield* Effect.forkChild(load)]
    let longest = 0
    while (fiber.pollUnsafe() === undefined) {
      const before = workedMillis
      yield* Effect.yieldNow
      longest = Math.max(longest, workedMillis - before)
    }
    yield* Fiber.join(fiber)
    assert.isAtLeast(workedMillis - began, count)
    return longest
  }).pipe(onSingleNode)

const onSingleNode = <A, E>(test: Effect.Effect<A, E, Slow | RaftNode>) =>
  test.pipe(
    Effect.provide(
      Slow.layer({ nodeId: "n1", members: { n1: "memory:1" }, exactlyOnce: false, config }).pipe(
        Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
      )
    ),
    Effect.updateService(Clock.Clock, withWork)
  )

const ids = Array.from({ length: count }, (_, id) => id)
const atOnce = <E>(call: (slow: Slow["Service"], id: number) => Effect.Effect<unknown, E>) =>
  Slow.use((slow) => Effect.forEach(ids, (id) => call(slow, id), { concurrency: "unbounded" }))

/** Sends the requests in one batch, as a remote client does, and waits for an answer to each. */
const remotely = (request: (id: number) => ClientRequest) =>
  Effect.gen(function* () {
    const answers: Array<ClientAnswer> = []
    const clientService = (yield* RaftNode)["~clientService"]
    clientService
      .accept({ machineName: Slow.key, answer: (answer) => void answers.push(answer) })
      .take(ids.map(request))
    while (answers.length < count) yield* Effect.yieldNow
    assert.isTrue(answers.every(({ _tag }) => _tag === "Done" || _tag === "Item"))
  })

const queryOf = (id: number) => Slow.internals.machine.query.encode({ _tag: "Get", id } as never)

const loads: Record<string, Effect.Effect<unknown, unknown, Slow | RaftNode>> = {
  commands: atOnce((slow) => slow.Add()),
  "linearizable queries": atOnce((slow, id) => slow.Get({ id })),
  "stale queries": atOnce((slow, id) => slow.Get({ id }, { consistency: "stale" })),
  "linearizable queries of a client": remotely((id) => ({
    _tag: "Query",
    id,
    consistency: "linearizable",
    query: queryOf(id)
  })),
  "stale queries of a client": remotely((id) => ({
    _tag: "Query",
    id,
    consistency: "stale",
    query: queryOf(id)
  })),
  "streams of a client": remotely((id) => ({
    _tag: "Subscribe",
    id,
    creditBytes: 1000,
    request: RemoteStreams.request.encode({ _tag: "Answers", query: queryOf(id) })
  }))
}

it.live.each(Object.keys(loads))("many slow %s do not block the event loop", (name) =>
  Effect.map(longestBlock(loads[name]!), (millis) => assert.isAtMost(millis, 3 * sliceMillis))
)

it.live(
  "a batch of malformed commands or subscriptions is not decoded to its end, and the next batch is",
  () =>
    Effect.gen(function* () {
      yield* (yield* Slow).Add()
      const negative = BinaryCodec.fromSchema(Schema.Struct({ id: Schema.Int })).encode({ id: -1 })
      const withNegative = (valid: Uint8Array) => Uint8Array.of(...valid.subarray(0, 4), ...negative)
      const command = withNegative(Slow.internals.machine.command.encode({ _tag: "Set", id: 0 } as never))
      const request = RemoteStreams.request.encode({
        _tag: "Answers",
        query: withNegative(queryOf(0))
      })
      const answers: Array<ClientAnswer> = []
      const clientService = (yield* RaftNode)["~clientService"]
      const connection = clientService.accept({
        machineName: Slow.key,
        answer: (answer) => void answers.push(answer)
      })
      for (const [sent, refusal] of [
        [{ _tag: "Propose", command }, "InvalidCommand"],
        [{ _tag: "Subscribe", creditBytes: 1, request }, "InvalidQuery"]
      ] as const) {
        const before = workedMillis
        connection.take(ids.map((id) => ({ ...sent, id })))
        assert.isBelow(workedMillis - before, count / 2)
        const reasons = answers
          .splice(0)
          .map((answer) => "reason" in answer && specificOf(answer.reason)?._tag)
        assert.deepStrictEqual([reasons.length, reasons[0], reasons.at(-1)], [count, refusal, "Overloaded"])
      }
    }).pipe(onSingleNode)
)

it.effect("when shared slices end, a long chain of tasks that schedule each other runs to its end", () =>
  Effect.gen(function* () {
    const slices = yield* makeShared(() => 0, 0)
    let left = 100_000
    const task = (): void => {
      if (--left > 0) slices.schedule(task)
    }
    slices.schedule(task)
    yield* Fiber.interrupt(yield* Effect.forkChild(slices.serve, { startImmediately: true }))
    assert.strictEqual(left, 0)
  })
)
