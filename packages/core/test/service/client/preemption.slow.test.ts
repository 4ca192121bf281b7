/**
 * Looks for races in the remote client. Effect's scheduler is told to switch fibers after every few
 * operations, so that other fibers run between almost any two steps of the client. Meanwhile the test sends
 * commands, follows a subscription, and breaks the connections again and again.
 *
 * Nodes and client are real, and run on virtual time (see `ClientTest.ts`). The state machine `Feed` keeps a
 * list of texts, and streams them to its subscribers as _items_.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Scheduler from "effect/Scheduler"
import * as Stream from "effect/Stream"
import { makeProposer } from "../../support/LocalSessions.ts"
import * as Feed from "../../../../../tests/support/fixtures/Feed.ts"
import { addressOf, clientTestOf } from "../../support/ClientTest.ts"

const callCount = 120

/** Calls with even numbers use a session, which retries them. The others have none. */
const usesSession = (callNumber: number) => callNumber % 2 === 0

for (const steps of [3, 4, 7, 16]) {
  clientTestOf(Feed.Feed)(
    `no command or item is duplicated while connections break and fibers switch every ${steps} steps`,
    // With this low limit, calls also have to wait for capacity on their connection.
    { size: 3, config: { maxClientRequests: 4 } },
    (cluster, remote) =>
      Effect.gen(function* () {
        const preempted = Effect.provideService(Scheduler.MaxOpsBeforeYield, steps)
        yield* cluster.awaitLeader()
        const client = yield* preempted(remote.client())
        const appendInSession = yield* preempted(makeProposer(client.channel))

        // Subscribe. After a lost connection, the subscription continues with the first item not yet seen.
        const seen: Array<string> = []
        yield* client.channel.subscribe({ request: () => Feed.requestFrom(seen.length) }).pipe(
          Stream.runForEach((item) => Effect.sync(() => seen.push(Feed.textOf(item)))),
          preempted,
          Effect.forkScoped
        )

        // Each call appends its own number. The calls start in waves of ten, 20 ms apart, and yield different
        // numbers of times to vary their interleaving. Every 17th call first breaks all connections.
        const call = (callNumber: number) =>
          Effect.gen(function* () {
            const wave = Math.floor(callNumber / 10)
            yield* Effect.sleep(wave * 20)
            for (let yields = callNumber % 30; yields > 0; yields--) yield* Effect.yieldNow
            if (callNumber % 17 === 16)
              for (const nodeId of cluster.nodeIds) remote.clientNetwork.cut(addressOf(nodeId))
            const text = `${callNumber}`
            return yield* Effect.result(
              usesSession(callNumber) ? appendInSession(text) : client.Append({ text })
            )
          })
        const calls = Array.from({ length: callCount }, (_, callNumber) => call(callNumber))
        const outcomes = yield* cluster.drive(preempted(Effect.all(calls, { concurrency: "unbounded" })))
        yield* cluster.advance(100)

        // No command was applied twice, and each one that succeeded was applied.
        const applied = yield* cluster.read(Feed.textsIn)
        assert.strictEqual(new Set(applied).size, applied.length)
        for (const [callNumber, outcome] of outcomes.entries()) {
          if (Result.isSuccess(outcome)) {
            assert.include(applied, `${callNumber}`)
          } else {
            assert.strictEqual(outcome.failure.reason._tag, "OutcomeUnknown")
            assert.isFalse(usesSession(callNumber), "only a call without a session may fail")
          }
        }

        // The subscriber has seen exactly what was applied.
        yield* cluster.until("all items have arrived", () => seen.length >= applied.length)
        assert.deepStrictEqual(seen, applied)

        // Nothing has leaked. The client closes unused connections after 5 seconds (see `Spares.ts`), which
        // leaves one for calls and one for subscriptions.
        assert.strictEqual(client.channel.pendingCalls(), 0)
        yield* cluster.advance("5 seconds")
        assert.isAtMost(remote.clientNetwork.connections(), 2)
      })
  )
}
