/**
 * Tests that a client's `timeout` limits a whole call: connecting, opening a session, waiting behind other
 * commands, and all attempts. A _session_ is what lets a client retry a command without applying it twice.
 *
 * The clients are real, and all time is virtual. An error's `outcome` is "none" if the command certainly had
 * no effect, and "unknown" if it may have had one.
 */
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

/** A minimal state machine. The client from its `layerClient` opens a session before its first command. */
class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } }
}) {}

/** A fake transport that answers each dial with `connect`. */
const fakeTransport = (connect: RaftClientTransport["Service"]["connect"]) =>
  Layer.succeed(RaftClientTransport, { validateAddress: () => undefined, connect })

/** A transport on which every dial fails at once. */
const wrongPort = fakeTransport(({ endpoint }) =>
  Effect.fail(new ConnectFailed({ endpoint, detail: "this is an HTTP port", isRefusal: false }))
)

/** Runs a call that must fail, and returns its error together with the time that it took. */
const timedFailure = Effect.fnUntraced(function* <A>(call: Effect.Effect<A, RaftError>) {
  const startedMillis = yield* Clock.currentTimeMillis
  const { message, outcome } = yield* Effect.orDie(Effect.flip(call))
  return { message, outcome, millis: Math.round((yield* Clock.currentTimeMillis) - startedMillis) }
})

/** Runs an effect while the `TestClock` advances far beyond every timeout in this file. */
const runToEnd = <A>(effect: Effect.Effect<A>) =>
  Effect.forkChild(effect, { startImmediately: true }).pipe(
    Effect.tap(() => TestClock.adjust("2 minutes")),
    Effect.flatMap(Fiber.join)
  )

it.effect(
  "commands that wait for a session at a wrong port each fail after their own timeout, with the cause",
  () =>
    Effect.gen(function* () {
      const add = timedFailure((yield* Total).Add())
      const expected = {
        message: "No node accepted the request within 2000 ms: Cannot connect to a: this is an HTTP port",
        outcome: "none",
        millis: 2000
      } as const
      // The second command begins 700 ms after the first, and must get its full timeout too.
      const failures = yield* runToEnd(Effect.all([add, Effect.delay(add, 700)], { concurrency: 2 }))
      assert.deepStrictEqual(failures, [expected, expected])
    }).pipe(
      Effect.provide(Layer.provide(Total.layerClient({ endpoints: ["a"], timeout: "2 seconds" }), wrongPort))
    )
)

it.effect(
  "a timeout that is shorter than the connect timeout ends a command and a subscription, and names the silent node",
  () =>
    Effect.gen(function* () {
      // The default connect timeout is one second.
      const client = yield* makeClient(Tally, { endpoints: ["a"], timeout: 300 })
      const expected = {
        message: "No node accepted the request within 300 ms: a did not answer",
        outcome: "none",
        millis: 300
      } as const
      assert.deepStrictEqual(yield* runToEnd(timedFailure(client.Append({ text: "x" }))), expected)
      const items = client.channel.subscribe({ request: () => new Uint8Array() })
      assert.deepStrictEqual(yield* runToEnd(timedFailure(Stream.runDrain(items))), expected)
    }).pipe(Effect.provide(fakeTransport(() => Effect.never)))
)

it.effect(
  "a command that is still queued behind slow ones at its deadline fails then, and has no effect",
  () =>
    Effect.gen(function* () {
      // There is no cluster here: `LocalSessions` applies the commands directly. With `maxReplies: 1`, the
      // session sends one command at a time. Each takes 900 ms, so the fourth is not sent within 2000 ms.
      const limits = { timeoutMillis: 400_000, maxReplies: 1, maxReplyBytes: 1_000 }
      const { channel } = LocalSessions.make(Journal.internals.machine, { limits })
      const propose = yield* makeProposer(
        intercept(channel, "Command", (attempt) => Effect.delay(attempt, 900)),
        { timeoutMillis: 2000 }
      )
      for (const text of ["a", "b", "c"]) yield* Effect.forkChild(propose(text), { startImmediately: true })
      assert.deepInclude(yield* runToEnd(timedFailure(propose("d"))), { outcome: "none", millis: 2000 })
    })
)

for (const [nodeState, outcome] of [
  ["is gone", "none"],
  ["does not answer", "unknown"]
] as const) {
  clientTest(
    `after a slow opening of the session, a command to a node that ${nodeState} gets only the remaining time`,
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const clientService = cluster.node(leader)["~clientService"]

        // The client's only endpoint is "other". Either nobody listens there, or a node that ignores
        // requests.
        const ignoreRequests = { take: () => undefined, resume: () => undefined, end: () => undefined }
        if (nodeState === "does not answer")
          yield* remote.clientNetwork.listen("other", { ...clientService, accept: () => ignoreRequests })
        const workingClient = yield* remote.client()
        const client = yield* remote.client({ endpoints: ["other"], timeout: 2000 })

        // That client could open no session there, so `intercept` answers in the node's place. The request to
        // open one gets a real reply, which another client has fetched, after 1500 of the 2000 ms.
        const openReply = yield* cluster.drive(workingClient.channel.sendRecord({ _tag: "Open" }))
        const slowOpen = intercept(client.channel, "Open", () =>
          Effect.delay(Effect.succeed(openReply), 1500)
        )
        const propose = yield* makeProposer(
          intercept(slowOpen, "Close", () => Effect.succeed({ _tag: "Done" })),
          { timeoutMillis: 2000 }
        )

        const failed = yield* cluster.drive(timedFailure(propose("x")), { within: "1 minute" })
        assert.deepInclude(failed, { outcome, millis: 2000 })
        assert.include(failed.message, outcome === "none" ? "within 2000 ms" : "other did not answer")
      })
  )
}
