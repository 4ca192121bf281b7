/**
 * A defect in a background fiber of a client or a session is logged, and reaches the callers that depend on
 * it.
 */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import * as LocalSessions from "../../support/LocalSessions.ts"
import { intercept, openSession } from "../../support/LocalSessions.ts"
import { makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const defect = new Error("a bug")

/** Runs `body`, and returns how often the defect was logged. */
const timesLogged = Effect.fnUntraced(function* <E, R>(body: Effect.Effect<void, E, R>) {
  let times = 0
  const logger = Logger.make(({ cause }) => void (times += Number(Cause.squash(cause) === defect)))
  yield* Effect.provide(body, Logger.layer([logger]))
  return times
})

it.effect("a defect of the transport ends waiting calls, later calls and subscriptions", () =>
  Effect.gen(function* () {
    const client = yield* makeClient(Tally, { endpoints: ["a"] })
    const calls = [
      client.Append({ text: "waiting" }),
      client.Append({ text: "later" }),
      Stream.runDrain(client.channel.subscribe({ request: () => new Uint8Array(0) }))
    ]
    for (const call of calls) {
      const fiber = yield* Effect.forkChild(call, { startImmediately: true })
      yield* TestClock.adjust(1)
      const exit = fiber.pollUnsafe()
      assert.strictEqual(exit && Exit.isFailure(exit) && Cause.squash(exit.cause), defect)
    }
  }).pipe(
    Effect.provideService(RaftClientTransport, {
      validateAddress: () => undefined,
      connect: () => Effect.die(defect)
    }),
    timesLogged,
    Effect.map((times) => assert.isAbove(times, 0))
  )
)

it.effect("a session logs a defect of its keep-alive, and tries again", () =>
  Effect.gen(function* () {
    const limits = { timeoutMillis: 4_000, maxReplies: 4, maxReplyBytes: 1_000 }
    const { channel } = LocalSessions.make(Tally.internals.machine, { limits })
    yield* openSession(intercept(channel, "KeepAlive", () => Effect.die(defect)))
    yield* TestClock.adjust(3_500)
  }).pipe(
    timesLogged,
    Effect.map((times) => assert.strictEqual(times, 2))
  )
)
