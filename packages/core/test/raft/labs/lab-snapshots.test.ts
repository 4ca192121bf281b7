/**
 * The snapshot tests of the Raft labs in MIT's course 6.5840 (part 3D).
 *
 * `LabHarness` runs real nodes, which the labs call _servers_, on a simulated network and simulated disks, in
 * virtual time. Its `lab.one(command, options)` gets one command committed, and fails unless
 * `expectedServers` servers apply it within 10 seconds. The _service_ on each server keeps a list of the
 * applied commands, and takes snapshots of it. A log's _base_ is the last entry that has been compacted.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, next } from "../../support/LabHarness.ts"

/** As in the labs, the service takes a snapshot every ten entries. */
const entriesPerSnapshot = 10

/** The labs' bound on a server's log. It suits commands of about twenty bytes, like those used here. */
const maxLogBytes = 2000

/**
 * Raft keeps no entries before a snapshot, so a server that misses only a few entries already needs one. The
 * chunks are small, so that a snapshot takes several messages.
 */
const snapshotting = {
  size: 3,
  snapshotEvery: { entries: entriesPerSnapshot },
  config: { snapshotTrailingEntries: 0, snapshotChunkBytes: 100 }
}

/** The labs run 30 rounds. `scaled` reduces that in quick runs of the suite, but not below 3. */
const roundCount = scaled(30, 3)

// Options for `lab.one`.
const onAllServers = { expectedServers: 3, retry: true }
const onTwoServers = { expectedServers: 2, retry: true }

const assertLogsAreSmall = (lab: Lab) =>
  Effect.forEach(lab.servers, (server) =>
    Effect.map(lab.logBytes(server), (bytes) =>
      assert.isBelow(bytes, maxLogBytes, `${server} holds ${bytes} bytes of log`)
    )
  )

/**
 * Offers 5 to 15 commands to a server, without waiting for their commit. That is sometimes enough for a
 * snapshot, and sometimes for two. A server that is not the leader refuses them.
 */
const startSomeCommands = (lab: Lab, server: NodeId) =>
  Effect.gen(function* () {
    const count = yield* Random.nextIntBetween(0.5 * entriesPerSnapshot, 1.5 * entriesPerSnapshot)
    for (let i = 0; i < count; i++) yield* lab.start(server, lab.newCommand())
  })

/**
 * Commits one more command, and asserts that every service then has all commands, even if it was restored
 * from a snapshot.
 */
const assertEqualStates = (lab: Lab) =>
  Effect.gen(function* () {
    const index = yield* lab.one(lab.newCommand(), onAllServers)
    const [first, ...others] = lab.servers.map(lab.commands)
    // `commandCountUpTo` counts the commands up to an index.
    assert.strictEqual(first?.length, lab.commandCountUpTo(index))
    for (const other of others) assert.deepStrictEqual(other, first)
  })

/**
 * Runs rounds in which one server is absent while the others take snapshots, and must then catch up. That
 * server is the leader in every third round, and otherwise a follower.
 */
const runAbsences = (
  lab: Lab,
  options: {
    readonly leave: (server: NodeId) => Effect.Effect<void>
    readonly comeBack: (server: NodeId) => Effect.Effect<void>
  }
) =>
  Effect.gen(function* () {
    yield* lab.one(lab.newCommand(), onAllServers)
    let leader = yield* lab.checkOneLeader
    for (let round = 0; round < roundCount; round++) {
      const isLeaderAbsent = round % 3 === 1
      const follower = lab.after(leader, 1)
      const absent = isLeaderAbsent ? leader : follower
      const present = isLeaderAbsent ? follower : leader

      yield* options.leave(absent)
      yield* lab.one(lab.newCommand(), onTwoServers)
      yield* startSomeCommands(lab, present)
      yield* lab.one(lab.newCommand(), onTwoServers)
      yield* assertLogsAreSmall(lab)

      yield* options.comeBack(absent)
      yield* lab.one(lab.newCommand(), onAllServers)
      leader = yield* lab.checkOneLeader
    }
    yield* assertEqualStates(lab)
  })

const crashAndRestartAll = (lab: Lab) =>
  Effect.andThen(Effect.forEach(lab.servers, lab.crash), Effect.forEach(lab.servers, lab.restart))

const runDisconnections = (lab: Lab) =>
  runAbsences(lab, {
    leave: (server) => Effect.sync(() => lab.disconnect(server)),
    comeBack: (server) => Effect.sync(() => lab.connect(server))
  })

const runCrashes = (lab: Lab) => runAbsences(lab, { leave: lab.crash, comeBack: lab.restart })

describe("the size of the log", () => {
  lab("the stored log stays small with a snapshot every ten entries", snapshotting, (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), onAllServers)
      const leader = yield* lab.checkOneLeader
      for (let round = 0; round < roundCount; round++) {
        yield* startSomeCommands(lab, leader)
        yield* lab.one(lab.newCommand(), onAllServers)
        yield* assertLogsAreSmall(lab)
      }
      // Each round has added more than five entries, nearly all of which must have been compacted.
      for (const server of lab.servers)
        assert.isAbove(lab.cluster.state(server).log.base.index, roundCount * 5)
      yield* assertEqualStates(lab)
    })
  )

  /**
   * The limit on the log in the next test. Half of it is for the commands since the last snapshot, and half
   * for the trailing entries, which Raft keeps although a snapshot covers them.
   */
  const limitBytes = 1000

  lab(
    "the log stays within twice its limit in bytes",
    {
      size: 3,
      network: LinkFaults.unreliable,
      // The log can exceed the limit, because each entry has a header, which the service does not count.
      snapshotEvery: { bytes: limitBytes / 2 },
      config: { snapshotTrailingBytes: limitBytes / 2, snapshotChunkBytes: 200 }
    },
    (lab) =>
      Effect.gen(function* () {
        let largestLogBytes = 0
        for (let count = 0; count < scaled(150, 60); count++) {
          // The padding varies the size of the commands.
          const padding = "x".repeat(count % 60)
          yield* lab.one(`${lab.newCommand()} ${padding}`, onAllServers)
          for (const bytes of yield* Effect.forEach(lab.servers, lab.logBytes)) {
            largestLogBytes = Math.max(largestLogBytes, bytes)
            assert.isAtMost(bytes, 2 * limitBytes)
          }
        }

        // The bound is not trivially met: a log has exceeded half of it, and no log is empty at the end.
        assert.isAbove(largestLogBytes, limitBytes)
        for (const bytes of yield* Effect.forEach(lab.servers, lab.logBytes)) assert.isAbove(bytes, 0)
        yield* assertEqualStates(lab)
      })
  )
})

describe("a server that was absent", () => {
  const absences = [
    { who: "an isolated follower", runRounds: runDisconnections },
    { who: "a crashed follower", runRounds: runCrashes }
  ]
  const networks = { reliable: LinkFaults.reliable, unreliable: LinkFaults.unreliable }
  for (const [networkKind, network] of Object.entries(networks)) {
    for (const { who, runRounds } of absences) {
      lab(
        `${who} catches up with a snapshot on a network that is ${networkKind}`,
        { ...snapshotting, network },
        (lab) =>
          Effect.gen(function* () {
            yield* runRounds(lab)
            // `installs` counts the snapshots that servers have received. A server does not need the leader's
            // snapshot in every round. But the test would show nothing unless that has happened in a fair
            // share of them.
            assert.isAbove(lab.installs(), roundCount / 6)
          })
      )
    }
  }
})

describe("a restart of all servers", () => {
  lab(
    "after all servers crash, their logs still reach the last committed index, and the next command gets a higher one",
    snapshotting,
    (lab) =>
      Effect.gen(function* () {
        yield* lab.one(lab.newCommand(), onAllServers)
        for (let round = 0; round < 5; round++) {
          yield* startSomeCommands(lab, yield* lab.checkOneLeader)
          const indexBeforeCrash = yield* lab.one(lab.newCommand(), onAllServers)
          yield* crashAndRestartAll(lab)
          for (const server of lab.servers) {
            const { log, commitIndex, snapshot } = lab.cluster.state(server)
            assert.isAtLeast(log.lastIndex, indexBeforeCrash)
            // The log on disk also says how far it was committed, which may be after the snapshot.
            assert.isAtLeast(commitIndex, snapshot?.lastIndex ?? 0)
            assert.isAtMost(commitIndex, log.lastIndex)
          }
          const indexAfterCrash = yield* lab.one(lab.newCommand(), onAllServers)
          assert.isAtLeast(indexAfterCrash, next(indexBeforeCrash))
        }
        yield* assertEqualStates(lab)
      })
  )

  lab("a snapshot survives two restarts of all servers with a small write in between", snapshotting, (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), onAllServers)
      // These commands are enough for a snapshot.
      const commandCount = entriesPerSnapshot + 2
      for (let count = 0; count < commandCount; count++) yield* lab.one(lab.newCommand(), onAllServers)
      yield* crashAndRestartAll(lab)

      // This command makes every server write to its disk, which must not lose the existing snapshot.
      yield* lab.one(lab.newCommand(), onAllServers)
      yield* crashAndRestartAll(lab)

      yield* lab.one(lab.newCommand(), onAllServers)
      for (const server of lab.servers) {
        // There was one more command at the beginning, and one after each restart.
        assert.strictEqual(lab.commands(server).length, commandCount + 3)
        assert.isAtLeast(lab.cluster.state(server).log.base.index, entriesPerSnapshot)
      }
      yield* assertEqualStates(lab)
    })
  )
})
