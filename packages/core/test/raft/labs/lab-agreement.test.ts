/**
 * Tests that servers agree on their logs, with scenarios from the Raft labs of MIT's course 6.5840 (part 3B).
 *
 * The servers are real nodes, on a simulated network and on virtual time. `LabHarness.ts` keeps the names of
 * the labs' tester:
 *
 * - `one` gets a command committed on `expectedServers`, or fails the test. With `retry`, it proposes the
 *   command again if it was lost.
 * - `startAtLeader` only appends a command to the leader's log, and does not wait for the commit.
 * - `checkOneLeader` waits for a leader among the connected servers, and returns it.
 * - `nCommitted` tells how many servers have applied the command at an index.
 * - `commandCountUpTo` counts the applied commands up to an index, which leaves out the leaders' no-ops.
 * - `bytes` and `rpcs` are the bytes and the requests that the servers have sent so far.
 * - `after(server, n)` is the server that comes n steps later in a ring, so it just names another one.
 *
 * Commands such as "101" are arbitrary texts.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, labElectionTimeoutMillis, next } from "../../support/LabHarness.ts"

/** The options of `one` for a command that must reach all servers. */
const everywhere = (lab: Lab) => ({ expectedServers: lab.servers.length, retry: true })

/** Appends `count` new commands to the leader's log, without waiting for their commit. */
const startCommands = (lab: Lab, leader: NodeId, count: number) =>
  Effect.forEach(Array.from({ length: count }, lab.newCommand), (command) =>
    lab.startAtLeader(leader, command)
  )

/** Waits until every server has applied the command at each of these indexes. */
const awaitAppliedEverywhere = Effect.fnUntraced(function* (lab: Lab, indexes: ReadonlyArray<LogIndex>) {
  const isPending = (index: LogIndex) => lab.nCommitted(index).count < lab.servers.length
  while (indexes.some(isPending)) yield* Effect.sleep("5 millis")
})

// The two tests with large commands send ten commands of 5000 bytes each.
const largeCommandCount = 10
const largeCommandBytes = 5000
const largeCommand = (digit: number) => `${digit}`.repeat(largeCommandBytes)
const payloadBytes = largeCommandCount * largeCommandBytes

/**
 * The labs' limit on that traffic: the payload once for each of the three servers, and 50,000 bytes for all
 * else. Sending every command twice to both peers would exceed it.
 */
const maxTrafficBytes = 3 * payloadBytes + 50_000

describe("without failures", () => {
  lab("three commands are committed in order, and none before it is proposed", { size: 3 }, (lab) =>
    Effect.gen(function* () {
      // The delay leaves time for the first election.
      let last = yield* lab.one("1", { expectedServers: 3, retry: false }).pipe(Effect.delay("2 seconds"))
      assert.strictEqual(lab.commandCountUpTo(last), 1)
      for (const commandNumber of [2, 3]) {
        assert.strictEqual(lab.nCommitted(next(last)).count, 0)
        const index = yield* lab.one(`${commandNumber}`, { expectedServers: 3, retry: false })
        assert.strictEqual(index, next(last))
        assert.strictEqual(lab.commandCountUpTo(index), commandNumber)
        last = index
      }
    })
  )

  lab("five concurrent proposals in one term are all committed", { size: 3 }, (lab) =>
    Effect.gen(function* () {
      const leader = yield* lab.checkOneLeader
      const commands = ["100", "101", "102", "103", "104"]
      const entries = yield* Effect.forEach(commands, (command) => lab.startAtLeader(leader, command), {
        concurrency: "unbounded"
      })
      assert.strictEqual(new Set(entries.map(({ term }) => term)).size, 1)
      assert.strictEqual(new Set(entries.map(({ index }) => index)).size, 5)
      yield* Effect.sleep(100)
      entries.forEach(({ index }, i) => {
        assert.deepStrictEqual(lab.nCommitted(index), { count: 3, command: commands[i] })
      })
    })
  )
})

describe("with disconnected servers", () => {
  lab(
    "commands are committed with one of two followers disconnected, but not with both",
    { size: 3 },
    (lab) =>
      Effect.gen(function* () {
        yield* lab.one("101", everywhere(lab))
        const leader = yield* lab.checkOneLeader
        lab.disconnect(lab.after(leader, 1))
        yield* lab.one("102", { expectedServers: 2, retry: false })
        yield* Effect.sleep(labElectionTimeoutMillis)
        yield* lab.one("103", { expectedServers: 2, retry: false })

        lab.disconnect(lab.after(leader, 2))
        const { index } = yield* lab.startAtLeader(leader, "104")
        // Only the three earlier commands have been applied.
        assert.strictEqual(lab.commandCountUpTo(index), 3)
        yield* Effect.sleep(2 * labElectionTimeoutMillis)
        assert.strictEqual(lab.nCommitted(index).count, 0)
      })
  )

  lab(
    "commands are committed after the first leader is disconnected, but not after the second",
    { size: 3 },
    (lab) =>
      Effect.gen(function* () {
        yield* lab.one("101", everywhere(lab))
        const first = yield* lab.checkOneLeader
        lab.disconnect(first)
        yield* lab.one("102", { expectedServers: 2, retry: true })
        yield* Effect.sleep(labElectionTimeoutMillis)
        yield* lab.one("103", { expectedServers: 2, retry: true })

        const second = yield* lab.checkOneLeader
        lab.disconnect(second)
        const { index } = yield* lab.startAtLeader(second, "104")
        yield* Effect.sleep(2 * labElectionTimeoutMillis)
        assert.strictEqual(lab.nCommitted(index).count, 0)
      })
  )

  lab("a follower that was disconnected catches up", { size: 3 }, (lab) =>
    Effect.gen(function* () {
      yield* lab.one("101", everywhere(lab))
      const follower = lab.after(yield* lab.checkOneLeader, 1)
      lab.disconnect(follower)
      yield* lab.one("102", { expectedServers: 2, retry: false })
      yield* lab.one("103", { expectedServers: 2, retry: false })
      yield* Effect.sleep(labElectionTimeoutMillis)
      yield* lab.one("104", { expectedServers: 2, retry: false })

      lab.connect(follower)
      yield* lab.one("105", everywhere(lab))
      yield* Effect.sleep(labElectionTimeoutMillis)
      yield* lab.one("106", everywhere(lab))
      assert.deepStrictEqual(lab.commands(follower), ["101", "102", "103", "104", "105", "106"])
    })
  )

  lab(
    "nothing is committed without a quorum, and all servers agree after they are connected again",
    { size: 5 },
    (lab) =>
      Effect.gen(function* () {
        yield* lab.one("10", everywhere(lab))
        const leader = yield* lab.checkOneLeader
        const disconnected = [1, 2, 3].map((steps) => lab.after(leader, steps))
        disconnected.forEach(lab.disconnect)
        const { index } = yield* lab.startAtLeader(leader, "20")
        yield* Effect.sleep(2 * labElectionTimeoutMillis)
        assert.strictEqual(lab.nCommitted(index).count, 0)

        // The three may elect a leader that lacks "20" and overwrites it. So "20" may or may not survive.
        disconnected.forEach(lab.connect)
        yield* lab.startAtLeader(yield* lab.checkOneLeader, "30")
        yield* lab.one("1000", everywhere(lab))
        for (const server of lab.servers) {
          const commands = lab.commands(server).filter((command) => command !== "20")
          assert.deepStrictEqual(commands, ["10", "30", "1000"])
        }
      })
  )
})

describe("the repair of conflicting logs", () => {
  lab("a partitioned leader's uncommitted entries disappear when it rejoins", { size: 3 }, (lab) =>
    Effect.gen(function* () {
      yield* lab.one("101", everywhere(lab))

      // The first leader is cut off with three commands, while the other two servers commit "203".
      const first = yield* lab.checkOneLeader
      lab.disconnect(first)
      for (const lost of ["102", "103", "104"]) yield* lab.startAtLeader(first, lost)
      yield* lab.one("203", { expectedServers: 2, retry: true })

      // It returns when the second leader is cut off. Only the third server has "203", so that one must lead.
      const second = yield* lab.checkOneLeader
      lab.disconnect(second)
      lab.connect(first)
      yield* lab.one("204", { expectedServers: 2, retry: true })
      lab.connect(second)
      yield* lab.one("205", everywhere(lab))
      for (const server of lab.servers) {
        assert.deepStrictEqual(lab.commands(server), ["101", "203", "204", "205"])
      }
    })
  )

  lab(
    "a leader repairs logs with fifty conflicting entries within the time limit of an agreement",
    { size: 5 },
    (lab) =>
      Effect.gen(function* () {
        const agreeOnFifty = ({ expectedServers }: { readonly expectedServers: number }) =>
          Effect.forEach(Array.from({ length: 50 }, lab.newCommand), (command) =>
            lab.one(command, { expectedServers, retry: true })
          )
        yield* lab.one(lab.newCommand(), everywhere(lab))

        // The leader and one follower gather fifty entries that cannot commit.
        const firstLeader = yield* lab.checkOneLeader
        const minority = [firstLeader, lab.after(firstLeader, 1)]
        const majority = [2, 3, 4].map((steps) => lab.after(firstLeader, steps))
        majority.forEach(lab.disconnect)
        yield* startCommands(lab, firstLeader, 50)
        yield* Effect.sleep(labElectionTimeoutMillis / 2)

        // The other three agree on fifty entries of their own.
        minority.forEach(lab.disconnect)
        majority.forEach(lab.connect)
        yield* agreeOnFifty({ expectedServers: 3 })

        // Their leader and one of them gather fifty more that cannot commit, because the third is left out.
        const secondLeader = yield* lab.checkOneLeader
        const leftOut = majority.find((server) => server !== secondLeader)!
        lab.disconnect(leftOut)
        yield* startCommands(lab, secondLeader, 50)
        yield* Effect.sleep(labElectionTimeoutMillis / 2)

        // The first two come back with the one that was left out, and must be brought to its log.
        lab.servers.forEach(lab.disconnect)
        for (const server of [...minority, leftOut]) lab.connect(server)
        yield* agreeOnFifty({ expectedServers: 3 })

        // Finally, the logs of the second leader and its follower are repaired too.
        lab.servers.forEach(lab.connect)
        yield* lab.one(lab.newCommand(), everywhere(lab))
      })
  )

  for (const conflicts of [5, 500]) {
    lab(
      `a follower with ${conflicts} conflicting entries of one term is repaired after at most four rejected appends`,
      { size: 3 },
      (lab) =>
        Effect.gen(function* () {
          yield* lab.one("first", everywhere(lab))

          // The first leader is cut off. It and the second leader append different commands at the same
          // indexes.
          const deposed = yield* lab.checkOneLeader
          lab.disconnect(deposed)
          yield* startCommands(lab, deposed, conflicts)
          const second = yield* lab.checkOneLeader
          yield* startCommands(lab, second, conflicts)
          yield* lab.one("second", { expectedServers: 2, retry: true })

          // Force another election. The new leader begins its search for a match at the end of its own log,
          // far beyond the last entry that it shares with the deposed leader.
          yield* lab.crash(second)
          yield* lab.restart(second)
          yield* lab.one("third", { expectedServers: 2, retry: true })

          // The deposed leader returns. Going back one entry at a time would take a rejection for each
          // conflict.
          const rejections = () =>
            lab.cluster.network.traffic({ from: deposed, tag: "AppendEntriesRejected" }).messages
          const before = rejections()
          lab.connect(deposed)
          yield* lab.one("fourth", everywhere(lab))
          assert.isAtLeast(rejections() - before, 1)
          assert.isAtMost(rejections() - before, 4)
          // It has the commands of the second leader, and "first" to "fourth".
          assert.strictEqual(lab.commands(deposed).length, conflicts + 4)
        })
    )
  }
})

describe("network traffic", () => {
  lab("each command is sent to each peer once", { size: 3 }, (lab) =>
    Effect.gen(function* () {
      yield* lab.one("99", everywhere(lab))
      const before = lab.bytes()
      for (let i = 0; i < largeCommandCount; i++) {
        yield* lab.one(largeCommand(i), { expectedServers: 3, retry: false })
      }
      assert.isAtMost(lab.bytes() - before, maxTrafficBytes)
      // Each of the two peers must have received the payload.
      assert.isAtLeast(lab.bytes() - before, 2 * payloadBytes)
    })
  )

  lab(
    "each command is sent to each peer once, although replies are slow",
    { size: 3, network: { ...LinkFaults.reliable, replyDelayMillis: [50, 50] } },
    (lab) =>
      Effect.gen(function* () {
        yield* lab.one("99", everywhere(lab))
        const leader = yield* lab.checkOneLeader
        const before = lab.bytes()
        // All commands are proposed before the first reply arrives.
        const indexes: Array<LogIndex> = []
        for (let i = 0; i < largeCommandCount; i++) {
          const { index } = yield* lab.startAtLeader(leader, largeCommand(i))
          indexes.push(index)
          yield* Effect.sleep(1)
        }
        yield* awaitAppliedEverywhere(lab, indexes)
        assert.isAtMost(lab.bytes() - before, maxTrafficBytes)
      })
  )

  /** The labs' limits on the number of requests between the servers. */
  const maxRequests = { election: 30, tenEntries: 42, idleSecond: 60 }
  lab(
    "an election, ten entries and an idle second each stay within the labs' limit on requests",
    { size: 3 },
    (lab) =>
      Effect.gen(function* () {
        const leader = yield* lab.checkOneLeader
        assert.isAtMost(lab.rpcs(), maxRequests.election)
        assert.isAtLeast(lab.rpcs(), 1)

        const beforeEntries = lab.rpcs()
        const entries = yield* startCommands(lab, leader, 10)
        yield* awaitAppliedEverywhere(
          lab,
          entries.map(({ index }) => index)
        )
        assert.isAtMost(lab.rpcs() - beforeEntries, maxRequests.tenEntries)

        const beforeIdle = lab.rpcs()
        yield* Effect.sleep(1000)
        assert.isAtMost(lab.rpcs() - beforeIdle, maxRequests.idleSecond)
      })
  )
})
