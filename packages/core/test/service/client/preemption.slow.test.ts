/** A client keeps its promises although the runtime switches fibers after every few steps. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Scheduler from "effect/Scheduler"
import * as Stream from "effect/Stream"
import { makeProposer } from "../../support/LocalSessions.ts"
import * as Feed from "../../../../../tests/support/fixtures/Feed.ts"
import { addressOf, clientTestOf } from "../../support/ClientTest.ts"

for (const steps of [3, 4, 7, 16]) {
  clientTestOf(Feed.Feed)(
    `commands and items arrive once while connections break and fibers switch every ${steps} steps`,
    { size: 3, config: { maxClientRequests: 4 } },
    (cluster, remote) =>
      Effect.gen(function* () {
        const preempted = Effect.provideService(Scheduler.MaxOpsBeforeYield, steps)
        yield* cluster.awaitLeader()
        const client = yield* preempted(remote.client())
        const exactlyOnce = yield* preempted(makeProposer(client.channel))
        const seen: Array<string> = []
        yield* client.channel.subscribe({ request: () => Feed.requestFrom(seen.length) }).pipe(
          Stream.runForEach((item) => Effect.sync(() => seen.push(Feed.textOf(item)))),
          preempted,
          Effect.forkScoped
        )
        const call = (at: number) =>
          Effect.gen(function* () {
            yield* Effect.sleep(Math.floor(at / 10) * 20)
            for (let tick = at % 30; tick > 0; tick--) yield* Effect.yieldNow
            if (at % 17 === 16)
              for (const nodeId of cluster.nodeIds) remote.clientNetwork.cut(addressOf(nodeId))
            return yield* Effect.result(
              at % 2 === 0 ? exactlyOnce(`${at}`) : client.Append({ text: `${at}` })
            )
          })
        const calls = Array.from({ length: 120 }, (_, at) => call(at))
        const outcomes = yield* cluster.drive(preempted(Effect.all(calls, { concurrency: "unbounded" })))
        yield* cluster.advance(100)
        const applied = yield* cluster.read(Feed.textsIn)
        assert.strictEqual(new Set(applied).size, applied.length)
        for (const [at, outcome] of outcomes.entries()) {
          if (Result.isSuccess(outcome)) assert.include(applied, `${at}`)
          else assert.deepStrictEqual([outcome.failure.reason._tag, at % 2], ["OutcomeUnknown", 1])
        }
        yield* cluster.until("all items have arrived", () => seen.length >= applied.length)
        assert.deepStrictEqual(seen, applied)
        assert.strictEqual(client.channel.pendingCalls(), 0)
        // Until the spare connections have expired.
        yield* cluster.advance("5 seconds")
        assert.isAtMost(remote.clientNetwork.connections(), 2)
      })
  )
}
