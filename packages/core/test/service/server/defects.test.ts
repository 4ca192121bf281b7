/**
 * A remote client dials, and a session renews itself, in background fibers that no caller joins. A defect in
 * such a fiber must not go unnoticed: it is logged, and it ends the calls that depend on the fiber.
 *
 * The client and the session are real, but there is no cluster. The defects come from a fake transport and a
 * fake channel.
 */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import * as LocalSessions from "../../support/LocalSessions.ts"
import { makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const defect = new Error("a bug")

/** How often `defect` has been logged as the cause of a message. */
const timesLogged = (logs: LogCapture.LogCapture) =>
  logs.entries.filter(({ cause }) => Cause.squash(cause) === defect).length

it.effect("a defect of the transport is logged, and ends waiting calls, later calls and subscriptions", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    const makeCalls = Effect.gen(function* () {
      const client = yield* makeClient(Tally, { endpoints: ["a"] })
      // The first call waits for the dial that dies. The others begin after that.
      const calls = [
        client.Append({ text: "waiting" }),
        client.Append({ text: "later" }),
        Stream.runDrain(client.channel.subscribe({ request: () => new Uint8Array(0) }))
      ]
      for (const call of calls) {
        const fiber = yield* Effect.forkChild(call, { startImmediately: true })
        yield* TestClock.adjust(1)
        const exit = fiber.pollUnsafe()
        assert(exit !== undefined && Exit.isFailure(exit), "the call has failed")
        assert.strictEqual(Cause.squash(exit.cause), defect)
      }
    })
    yield* makeCalls.pipe(
      Effect.provideService(RaftClientTransport, {
        validateAddress: () => undefined,
        connect: () => Effect.die(defect)
      }),
      Effect.provide(logs.layer)
    )
    assert.isAbove(timesLogged(logs), 0)
  })
)

it.effect("a session logs a defect of its keep-alive, and tries again", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    const limits = { timeoutMillis: 4_000, maxReplies: 4, maxReplyBytes: 1_000 }
    const { channel } = LocalSessions.make(Tally.internals.machine, { limits })
    const brokenChannel = LocalSessions.intercept(channel, "KeepAlive", () => Effect.die(defect))
    yield* LocalSessions.openSession(brokenChannel).pipe(
      Effect.andThen(TestClock.adjust(3_500)),
      Effect.provide(logs.layer)
    )
    // A keep-alive is due after each quarter of the timeout. The one at 1 s is skipped, because opening the
    // session has renewed it. That leaves those at 2 s and 3 s.
    assert.strictEqual(timesLogged(logs), 2)
  })
)
