/**
 * Tests a remote client whose nodes are down, are slow to connect, or refuse it.
 *
 * The client is real, and runs on virtual time. The tests with `it.effect` give it a fake transport, and have
 * no nodes. Those with `clientTest` have a real cluster (see `ClientTest.ts`), and add fake nodes or delays.
 */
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
    const expectCallsToTimeOut = Effect.gen(function* () {
      const calls = yield* Effect.forEach(Array.from({ length: 1000 }), () =>
        Effect.forkChild(Effect.flip(client.Append({ text: "x" })))
      )
      // Wait well beyond the calls' timeout, because one last dial may begin just as they time out.
      yield* TestClock.adjust("2 seconds")
      for (const call of calls) assert.strictEqual((yield* Fiber.join(call)).reason._tag, "Unreachable")
    })
    yield* expectCallsToTimeOut
    const dialsAfterTimeout = dials
    yield* TestClock.adjust("1 minute")
    assert.strictEqual(dials, dialsAfterTimeout)
    yield* expectCallsToTimeOut
    assert.isAbove(dials, dialsAfterTimeout)
  })
)

clientTest(
  "a client retries a command at another node if its node answers with StateDiverged",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
      const reason = new StateDiverged({ machine: "Counter", index: LogIndex.make(1), others: [] })
      // A fake node that answers as if it had stopped because its state differs from that of its peers.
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

clientTest(
  "after all nodes have refused a client, its next call tries all of them again",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      const clientService = cluster.node(yield* cluster.awaitLeader())["~clientService"]
      // A node that runs a different state machine refuses the client in the handshake.
      const wrongMachine = {
        ...clientService,
        handshake: () => ({ ...clientService.handshake(), machineNames: ["test/Other"] })
      }
      yield* remote.clientNetwork.listen("first", wrongMachine)
      yield* remote.clientNetwork.listen("second", wrongMachine)
      const client = yield* remote.client({ endpoints: ["first", "second"] })
      yield* cluster.drive(Effect.flip(client.Append({ text: "x" })))

      // Only the second node is repaired, so the client must not give up when the first refuses it again.
      yield* remote.clientNetwork.listen("second", clientService)
      assert.strictEqual(yield* cluster.drive(client.Append({ text: "y" })), 1)
    })
)

for (const slowNodes of ["every node", "only the leader"])
  clientTest(
    `a call succeeds if connecting to ${slowNodes} takes longer than the connect timeout`,
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        const leaderAddress = addressOf(yield* cluster.awaitLeader())
        const { transport } = remote.clientNetwork
        const client = yield* makeClient(Tally, {
          endpoints: cluster.nodeIds.map(addressOf),
          clusterName: "test"
        }).pipe(
          Effect.provideService(RaftClientTransport, {
            ...transport,
            connect: (options) => {
              const isSlow = slowNodes === "every node" || options.endpoint === leaderAddress
              // The default connect timeout is 1000 ms.
              return Effect.delay(transport.connect(options), isSlow ? 1200 : 1)
            }
          })
        )
        assert.strictEqual(yield* cluster.drive(client.Append({ text: "x" }), { within: "20 seconds" }), 1)
      })
  )

it.effect("if a node never completes the handshake, the error says that it has not replied", () =>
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
