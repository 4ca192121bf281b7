/** The calls of a node that is not a member: it may have been removed, or it may be joining. */
import type { RaftError } from "@effect-raft/core/RaftError"
import { expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { addressOf, clientTest } from "../../support/ClientTest.ts"

const append = { text: "a" }

for (const role of ["leader", "follower"])
  clientTest(`a removed ${role} fails calls at once, and says why`, { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const nodeId = role === "leader" ? leader : cluster.nodeIds.find((other) => other !== leader)!
      const inSession = yield* cluster.connect(nodeId)
      yield* cluster.drive(inSession.Append(append))
      yield* cluster.drive(cluster.raftNode(leader).changeMembership({ _tag: "Remove", nodeId }))
      yield* cluster.advance(300)

      const methods = cluster.methods(nodeId)
      const calls: ReadonlyArray<Effect.Effect<unknown, RaftError | Error>> = [
        methods.Append(append),
        inSession.Append(append),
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
      // Over TCP the leader would disconnect, and leave their outcome unknown.
      expect(cluster.network.traffic({ tag: "ForwardProposal" }).messages).toBe(0)

      yield* cluster.advance(1000)
      const client = yield* remote.client({ endpoints: [addressOf(nodeId)], timeout: "1 second" })
      const { message } = yield* cluster.drive(Effect.flip(client.Append(append)))
      expect(message).toContain("was removed from its cluster")
    })
  )

for (const directory of ["its own", "an empty"])
  clientTest(
    `a learner that is added again with ${directory} directory waits while it replays its removal`,
    { size: 3, spares: 1, config: { maxAppendBytes: 1000, snapshotEveryEntries: 10_000 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { changeMembership } = cluster.raftNode(leader)
        const add = changeMembership({ _tag: "AddLearner", nodeId: "n4", address: cluster.addressOf("n4") })
        yield* cluster.drive(add)
        yield* cluster.advance(300)
        yield* cluster.drive(changeMembership({ _tag: "Remove", nodeId: "n4" }))
        yield* cluster.advance(300)
        yield* directory === "an empty" ? cluster.wipe("n4") : cluster.stop("n4")
        yield* cluster.drive(
          Effect.replicateEffect(cluster.methods(leader).Append({ text: "x".repeat(1000) }), 10)
        )
        cluster.network.configureLink({ from: leader, to: "n4" }, { bytesPerSecond: 20_000 })
        yield* cluster.drive(add)
        yield* cluster.start("n4")
        yield* cluster.until("it has a part of the log", () => {
          const { log, membership } = cluster.state("n4")
          return log.lastIndex > cluster.state(leader).log.lastIndex - 8 && membership.learners.length === 0
        })
        const call = yield* Effect.forkChild(cluster.methods("n4").Append(append))
        yield* cluster.drive(Fiber.join(call))
      })
  )
