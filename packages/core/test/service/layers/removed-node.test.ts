/**
 * Tests calls on a node that is not a member according to its own log. If the node was removed, they must
 * fail at once and say so. But a node that was added again passes through its earlier removal while it
 * catches up, and its calls must then wait instead.
 *
 * Nodes and clients are real, and run on virtual time (see `ClientTest.ts`). `cluster.methods(nodeId)` calls
 * the state machine in that node's own process, without a session, and `cluster.connect(nodeId)` does so with
 * one.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import { expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { addressOf, clientTest } from "../../support/ClientTest.ts"

const payload = { text: "a" }

for (const role of ["leader", "follower"])
  clientTest(`a removed ${role} fails calls at once, and says why`, { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const nodeId = role === "leader" ? leader : cluster.nodeIds.find((other) => other !== leader)!

      // Open a session on the node while it is still a member, and then remove the node.
      const inSession = yield* cluster.connect(nodeId)
      yield* cluster.drive(inSession.Append(payload))
      yield* cluster.drive(cluster.raftNode(leader).changeMembership({ _tag: "Remove", nodeId }))
      yield* cluster.advance(300)

      // Every kind of call in the node's process fails, without any time passing.
      const methods = cluster.methods(nodeId)
      const calls: ReadonlyArray<Effect.Effect<unknown, RaftError | Error>> = [
        methods.Append(payload),
        inSession.Append(payload),
        methods.Count(),
        methods.Count({}, { consistency: "stale" }),
        Stream.runDrain(methods.Count.changes())
      ]
      cluster.network.resetTraffic()
      const beganMillis = yield* Clock.currentTimeMillis
      for (const call of calls)
        expect(yield* cluster.drive(Effect.flip(call))).toMatchObject({
          outcome: "none",
          message: expect.stringContaining("was removed from its cluster") as unknown
        })
      expect(yield* Clock.currentTimeMillis).toBe(beganMillis)
      // No command was forwarded. Over TCP, the leader would disconnect the removed node before it had
      // replied, which would leave the command's outcome unknown.
      expect(cluster.network.traffic({ tag: "ForwardProposal" }).messages).toBe(0)

      // A remote client that knows only this node learns the reason too.
      yield* cluster.advance(1000)
      const client = yield* remote.client({ endpoints: [addressOf(nodeId)], timeout: "1 second" })
      const { message } = yield* cluster.drive(Effect.flip(client.Append(payload)))
      expect(message).toContain("was removed from its cluster")
    })
  )

for (const directory of ["its own", "an empty"])
  clientTest(
    `a learner that is added again with ${directory} directory does not fail a command while it catches up past its removal`,
    // The spare node n4 must catch up entry by entry, and not from a snapshot.
    { size: 3, spares: 1, config: { maxAppendBytes: 1000, snapshotEveryEntries: 10_000 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { changeMembership } = cluster.raftNode(leader)
        const addLearner = changeMembership({
          _tag: "AddLearner",
          nodeId: "n4",
          address: cluster.addressOf("n4")
        })

        // Add n4, remove it and stop it.
        yield* cluster.drive(addLearner)
        yield* cluster.advance(300)
        yield* cluster.drive(changeMembership({ _tag: "Remove", nodeId: "n4" }))
        yield* cluster.advance(300)
        yield* directory === "an empty" ? cluster.wipe("n4") : cluster.stop("n4")

        // Put ten large commands between its removal and its second addition. On the slow link, each takes 50
        // ms.
        yield* cluster.drive(
          Effect.replicateEffect(cluster.methods(leader).Append({ text: "x".repeat(1000) }), 10)
        )
        cluster.network.configureLink({ from: leader, to: "n4" }, { bytesPerSecond: 20_000 })
        yield* cluster.drive(addLearner)
        yield* cluster.start("n4")

        // Wait until n4 is among those commands. Its log then has the removal, but not yet the second
        // addition.
        yield* cluster.until("it has a part of the log", () => {
          const { log, membership } = cluster.state("n4")
          const missingEntries = cluster.state(leader).log.lastIndex - log.lastIndex
          return missingEntries < 8 && membership.learners.length === 0
        })
        const call = yield* Effect.forkChild(cluster.methods("n4").Append(payload))
        yield* cluster.drive(Fiber.join(call))
      })
  )
