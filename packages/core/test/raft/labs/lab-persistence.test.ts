/**
 * Persistence: scenarios of the 6.5840 labs (part 3C). The long random ones are in `lab-persistence.hunt.ts`.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

const everywhere = (lab: Lab) => ({ expectedServers: lab.servers.length, retry: true })

lab("no command is lost when all servers restart, then the leader and then a follower", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.one("11", everywhere(lab))
    yield* Effect.forEach(lab.servers, lab.crash)
    yield* Effect.forEach(lab.servers, lab.restart)
    yield* lab.one("12", everywhere(lab))

    const first = yield* lab.checkOneLeader
    yield* lab.crash(first)
    yield* lab.restart(first)
    yield* lab.one("13", everywhere(lab))

    const second = yield* lab.checkOneLeader
    yield* lab.crash(second)
    yield* lab.one("14", { expectedServers: 2, retry: true })
    yield* lab.restart(second)
    // It replays what it had, and gets what it missed.
    while (lab.commands(second).length < 4) yield* Effect.sleep(20)

    const follower = lab.after(yield* lab.checkOneLeader, 1)
    yield* lab.crash(follower)
    yield* lab.one("15", { expectedServers: 2, retry: true })
    yield* lab.restart(follower)
    yield* lab.one("16", everywhere(lab))
    for (const server of lab.servers) {
      assert.deepStrictEqual(lab.commands(server), ["11", "12", "13", "14", "15", "16"])
    }
  })
)

lab("no command is lost in rounds in which each server is down at some time", { size: 5 }, (lab) =>
  Effect.gen(function* () {
    for (let round = 0; round < scaled(5); round++) {
      yield* lab.one(lab.newCommand(), everywhere(lab))
      const leader = yield* lab.checkOneLeader
      const [one, two, three, four] = [1, 2, 3, 4].map((steps) => lab.after(leader, steps)) as [
        NodeId,
        NodeId,
        NodeId,
        NodeId
      ]
      yield* Effect.forEach([one, two], lab.crash)
      yield* lab.one(lab.newCommand(), { expectedServers: 3, retry: true })
      yield* Effect.forEach([leader, three, four], lab.crash)

      yield* Effect.forEach([one, two], lab.restart)
      yield* Effect.sleep(labElectionTimeoutMillis)
      yield* lab.restart(three)
      yield* lab.one(lab.newCommand(), { expectedServers: 3, retry: true })
      yield* Effect.forEach([four, leader], lab.restart)
    }
    yield* lab.one(lab.newCommand(), everywhere(lab))
    for (const server of lab.servers) assert.strictEqual(lab.commands(server).length, 1 + 3 * scaled(5))
  })
)

lab("no command is lost when a server is disconnected and then the other two crash", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.one("101", everywhere(lab))
    const leader = yield* lab.checkOneLeader
    const [one, two] = [lab.after(leader, 1), lab.after(leader, 2)]
    lab.disconnect(two)
    yield* lab.one("102", { expectedServers: 2, retry: true })

    yield* Effect.forEach([leader, one], lab.crash)
    lab.connect(two)
    yield* lab.restart(leader)
    yield* lab.one("103", { expectedServers: 2, retry: true })

    yield* lab.restart(one)
    yield* lab.one("104", everywhere(lab))
    assert.deepStrictEqual(lab.commands(two), ["101", "102", "103", "104"])
  })
)

lab(
  "rounds of five concurrent proposals are committed on an unreliable network",
  { size: 5, network: LinkFaults.unreliable },
  (lab) =>
    Effect.gen(function* () {
      const agree = Effect.suspend(() => lab.one(lab.newCommand(), { expectedServers: 1, retry: true }))
      for (let round = 0; round < scaled(49); round++) {
        yield* Effect.all(
          Array.from({ length: 5 }, () => agree),
          { concurrency: "unbounded" }
        )
      }
      lab.cluster.network.configure(LinkFaults.reliable)
      yield* lab.one("the end", everywhere(lab))
      for (const server of lab.servers)
        assert.isAtLeast(new Set(lab.commands(server)).size, 1 + 5 * scaled(49))
    })
)
