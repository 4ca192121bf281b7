/** A client's `timeout` limits a whole call: connecting, opening a session, waiting, and all attempts. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import {
  ConnectFailed,
  RaftClientTransport
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import type { RaftError } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LocalSessions from "../../support/LocalSessions.ts"
import { intercept, makeProposer } from "../../support/LocalSessions.ts"
import { clientTest, makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } }
}) {}

const transport = (connect: RaftClientTransport["Service"]["connect"]) =>
  Layer.succeed(RaftClientTransport, { validateAddress: () => undefined, connect })

const wrongPort = transport(({ endpoint }) =>
  Effect.fail(new ConnectFailed({ endpoint, detail: "this is an HTTP port", isRefusal: false }))
)

/** The error of a call, and the virtual time that it took. */
const failure = Effect.fnUntraced(function* <A>(call: Effect.Effect<A, RaftError>) {
  const startedMillis = yield* Clock.currentTimeMillis
  const { message, outcome } = yield* Effect.orDie(Effect.flip(call))
  return { message, outcome, millis: Math.round((yield* Clock.currentTimeMillis) - startedMillis) }
})

const run = <A>(effect: Effect.Effect<A>) =>
  Effect.forkChild(effect, { startImmediately: true }).pipe(
    Effect.tap(() => TestClock.adjust("2 minutes")),
    Effect.flatMap(Fiber.join)
  )

it.effect(
  "commands that wait for a session at a wrong port each fail after their own timeout, with the cause",
  () =>
    Effect.gen(function* () {
      const add = failure((yield* Total).Add())
      const expected = {
        message: "No node accepted the request within 2000 ms: Cannot connect to a: this is an HTTP port",
        outcome: "none",
        millis: 2000
      } as const
      const failures = yield* run(Effect.all([add, Effect.delay(add, 700)], { concurrency: 2 }))
      assert.deepStrictEqual(failures, [expected, expected])
    }).pipe(
      Effect.provide(Layer.provide(Total.layerClient({ endpoints: ["a"], timeout: "2 seconds" }), wrongPort))
    )
)

it.effect(
  "a timeout below that for connecting ends a command and a subscription, and names the silent node",
  () =>
    Effect.gen(function* () {
      const client = yield* makeClient(Tally, { endpoints: ["a"], timeout: 300 })
      const expected = {
        message: "No node accepted the request within 300 ms: a did not answer",
        outcome: "none",
        millis: 300
      } as const
      assert.deepStrictEqual(yield* run(failure(client.Append({ text: "x" }))), expected)
      const items = client.channel.subscribe({ request: () => new Uint8Array() })
      assert.deepStrictEqual(yield* run(failure(Stream.runDrain(items))), expected)
    }).pipe(Effect.provide(transport(() => Effect.never)))
)

it.effect("a command that waits behind others fails at its deadline without effect, although they end", () =>
  Effect.gen(function* () {
    const limits = { timeoutMillis: 400_000, maxReplies: 1, maxReplyBytes: 1_000 }
    const { channel } = LocalSessions.make(Journal.internals.machine, { limits })
    const propose = yield* makeProposer(
      intercept(channel, "Command", (attempt) => Effect.delay(attempt, 900)),
      { timeoutMillis: 2000 }
    )
    for (const text of ["a", "b", "c"]) yield* Effect.forkChild(propose(text), { startImmediately: true })
    assert.deepInclude(yield* run(failure(propose("d"))), { outcome: "none", millis: 2000 })
  })
)

for (const [state, outcome] of [
  ["is gone", "none"],
  ["does not answer", "unknown"]
] as const) {
  clientTest(
    `after a slow opening of the session, a command to a node that ${state} gets only the remaining time`,
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const clientService = cluster.node(leader)["~clientService"]
        const silent = { take: () => undefined, resume: () => undefined, end: () => undefined }
        if (outcome === "unknown")
          yield* remote.clientNetwork.listen("other", { ...clientService, accept: () => silent })
        const first = yield* remote.client()
        const other = yield* remote.client({ endpoints: ["other"], timeout: 2000 })
        const opened = yield* cluster.drive(first.channel.sendRecord({ _tag: "Open" }))
        const slowOpen = intercept(other.channel, "Open", () => Effect.delay(Effect.succeed(opened), 1500))
        const propose = yield* makeProposer(
          intercept(slowOpen, "Close", () => Effect.succeed({ _tag: "Done" })),
          { timeoutMillis: 2000 }
        )
        const failed = yield* cluster.drive(failure(propose("x")), { within: "1 minute" })
        assert.deepInclude(failed, { outcome, millis: 2000 })
        assert.include(failed.message, outcome === "none" ? "within 2000 ms" : "other did not answer")
      })
  )
}
