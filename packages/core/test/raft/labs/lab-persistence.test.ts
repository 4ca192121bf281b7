/**
 * The persistence tests of the Raft labs in MIT's course 6.5840 (part 3C). The long, random ones are in
 * `lab-persistence.hunt.ts`.
 *
 * `LabHarness` runs real nodes, which the labs call _servers_, on a simulated network and simulated disks, in
 * virtual time. Its `lab.one(command, options)` gets one command committed, and fails unless
 * `expectedServers` servers apply it within 10 seconds. Commands such as "11" and "101" are arbitrary texts,
 * taken from the labs.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

/** Options for `lab.one`: all servers must apply the command. */
const onAllServers = (lab: Lab) => ({ expectedServers: lab.servers.length, retry: true })

lab("no command is lost when all servers restart, then the leader and then a follower", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.one("11", onAllServers(lab))

    // All servers restart.
    yield* Effect.forEach(lab.servers, lab.crash)
    yield* Effect.forEach(lab.servers, lab.restart)
    yield* lab.one("12", onAllServers(lab))

    // The leader restarts at once.
    const firstLeader = yield* lab.checkOneLeader
    yield* lab.crash(firstLeader)
    yield* lab.restart(firstLeader)
    yield* lab.one("13", onAllServers(lab))

    // The leader misses a command while it is down.
    const secondLeader = yield* lab.checkOneLeader
    yield* lab.crash(secondLeader)
    yield* lab.one("14", { expectedServers: 2, retry: true })
    yield* lab.restart(secondLeader)
    // It replays the three commands that it had, and gets the fourth from the new leader.
    while (lab.commands(secondLeader).length < 4) yield* Effect.sleep(20)

    // A follower misses a command while it is down.
    const follower = lab.after(yield* lab.checkOneLeader, 1)
    yield* lab.crash(follower)
    yield* lab.one("15", { expectedServers: 2, retry: true })
    yield* lab.restart(follower)
    yield* lab.one("16", onAllServers(lab))
    for (const server of lab.servers) {
      assert.deepStrictEqual(lab.commands(server), ["11", "12", "13", "14", "15", "16"])
    }
  })
)

lab("no command is lost in rounds in which each server is down at some time", { size: 5 }, (lab) =>
  Effect.gen(function* () {
    const rounds = scaled(5)
    for (let round = 0; round < rounds; round++) {
      yield* lab.one(lab.newCommand(), onAllServers(lab))
      const leader = yield* lab.checkOneLeader
      const lagging = [lab.after(leader, 1), lab.after(leader, 2)]
      const returnsEarly = lab.after(leader, 3)
      const returnsLate = lab.after(leader, 4)

      // Two followers miss a command, and then the three servers that have it crash.
      yield* Effect.forEach(lagging, lab.crash)
      yield* lab.one(lab.newCommand(), { expectedServers: 3, retry: true })
      yield* Effect.forEach([leader, returnsEarly, returnsLate], lab.crash)

      // A majority returns, in which only `returnsEarly` has that command on its disk.
      yield* Effect.forEach(lagging, lab.restart)
      yield* Effect.sleep(labElectionTimeoutMillis)
      yield* lab.restart(returnsEarly)
      yield* lab.one(lab.newCommand(), { expectedServers: 3, retry: true })
      yield* Effect.forEach([returnsLate, leader], lab.restart)
    }

    yield* lab.one(lab.newCommand(), onAllServers(lab))
    // Each round has committed three commands, and one has followed at the end.
    for (const server of lab.servers) assert.strictEqual(lab.commands(server).length, 3 * rounds + 1)
  })
)

lab("no command is lost when a server is disconnected and then the other two crash", { size: 3 }, (lab) =>
  Effect.gen(function* () {
    yield* lab.one("101", onAllServers(lab))
    const leader = yield* lab.checkOneLeader
    const upToDate = lab.after(leader, 1)
    const lagging = lab.after(leader, 2)
    lab.disconnect(lagging)
    yield* lab.one("102", { expectedServers: 2, retry: true })

    // Of the two servers that have "102", only the former leader returns at first. It must find the command
    // on its disk, and pass it on.
    yield* Effect.forEach([leader, upToDate], lab.crash)
    lab.connect(lagging)
    yield* lab.restart(leader)
    yield* lab.one("103", { expectedServers: 2, retry: true })

    yield* lab.restart(upToDate)
    yield* lab.one("104", onAllServers(lab))
    assert.deepStrictEqual(lab.commands(lagging), ["101", "102", "103", "104"])
  })
)

lab(
  "rounds of five concurrent proposals are committed on an unreliable network",
  { size: 5, network: LinkFaults.unreliable },
  (lab) =>
    Effect.gen(function* () {
      const rounds = scaled(49)
      const commandsPerRound = 5
      const commitOne = Effect.suspend(() => lab.one(lab.newCommand(), { expectedServers: 1, retry: true }))
      for (let round = 0; round < rounds; round++) {
        yield* Effect.all(
          Array.from({ length: commandsPerRound }, () => commitOne),
          { concurrency: "unbounded" }
        )
      }

      lab.cluster.network.configure(LinkFaults.reliable)
      yield* lab.one("the end", onAllServers(lab))
      for (const server of lab.servers) {
        // A command that was retried may have been applied twice.
        const distinctCommands = new Set(lab.commands(server))
        assert.isAtLeast(distinctCommands.size, commandsPerRound * rounds + 1)
      }
    })
)
