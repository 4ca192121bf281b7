/** Clients of a cluster that cannot be reached, or that refuses them. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import {
  ConnectFailed,
  RaftClientTransport
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { StateDiverged } from "../../../src/RaftError.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { addressOf, clientTest, makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

it.effect("a client stops connecting when all its calls have timed out, until the next call", () =>
  Effect.gen(function* () {
    let dials = 0
    const client = yield* makeClient(Tally, { endpoints: ["a", "b"], timeout: 1000 }).pipe(
      Effect.provideService(RaftClientTransport, {
        validateAddress: () => undefined,
        connect: ({ endpoint }) =>
          Effect.suspend(() => {
            dials += 1
            return Effect.fail(new ConnectFailed({ endpoint, detail: "it is down", isRefusal: false }))
          })
      })
    )
    const callAll = Effect.gen(function* () {
      const calls = yield* Effect.forEach(Array.from({ length: 1000 }), () =>
        Effect.forkChild(Effect.flip(client.Append({ text: "x" })))
      )
      // The last attempt to connect may begin with the last timeout.
      yield* TestClock.adjust("2 seconds")
      for (const call of calls) assert.strictEqual((yield* Fiber.join(call)).reason._tag, "Unreachable")
    })
    yield* callAll
    const before = dials
    yield* TestClock.adjust("1 minute")
    assert.strictEqual(dials, before)
    yield* callAll
    assert.isAbove(dials, before)
  })
)

clientTest(
  "a client leaves a node that has stopped because its state differs",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
      const reason = new StateDiverged({ machine: "Counter", index: LogIndex.make(1), others: [] })
      yield* remote.clientNetwork.listen("diverged", {
        ...clientService,
        accept: ({ answer }) => ({
          take: (requests) => {
            for (const { id } of requests) answer({ _tag: "Failed", id, reason, leaderAt: null })
          },
          resume: () => undefined,
          end: () => undefined
        })
      })
      yield* remote.clientNetwork.listen("other", clientService)
      const client = yield* remote.client({ endpoints: ["diverged", "other"] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" })), 1)
    })
)

clientTest("a call after a refusal by all nodes tries all nodes again", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
    const strange = {
      ...clientService,
      handshake: () => ({ ...clientService.handshake(), machineNames: ["test/Other"] })
    }
    yield* remote.clientNetwork.listen("first", strange)
    yield* remote.clientNetwork.listen("second", strange)
    const client = yield* remote.client({ endpoints: ["first", "second"] })
    yield* cluster.drive(Effect.flip(client.Append({ text: "x" })))
    yield* remote.clientNetwork.listen("second", clientService)
    assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 1)
  })
)

for (const far of ["every node", "only the leader"])
  clientTest(
    `a call succeeds if connecting to ${far} takes longer than the connect timeout`,
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leader = addressOf(yield* cluster.awaitLeader())
        const { transport } = remote.clientNetwork
        const client = yield* makeClient(Tally, {
          endpoints: cluster.nodeIds.map(addressOf),
          clusterName: "test"
        }).pipe(
          Effect.provideService(RaftClientTransport, {
            ...transport,
            connect: (options) =>
              Effect.delay(
                transport.connect(options),
                far === "every node" || options.endpoint === leader ? 1200 : 1
              )
          })
        )
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" }), { within: "20 seconds" }), 1)
      })
  )

it.effect("the error for a frozen node says that it has not replied", () =>
  Effect.gen(function* () {
    const client = yield* makeClient(Tally, { endpoints: ["a"], timeout: 60_000 }).pipe(
      Effect.provideService(RaftClientTransport, {
        validateAddress: () => undefined,
        connect: () => Effect.never
      })
    )
    const call = yield* Effect.forkChild(Effect.flip(client.Append({ text: "x" })))
    yield* TestClock.adjust("61 seconds")
    assert.include((yield* Fiber.join(call)).message, "no reply within")
  })
)
