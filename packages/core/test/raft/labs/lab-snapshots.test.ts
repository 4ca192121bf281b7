/**
 * Snapshots: scenarios of the 6.5840 labs (part 3D). The service takes a snapshot every ten entries, and Raft
 * keeps no trailing entries, so that a server that misses a few entries needs a snapshot. Commands are about
 * twenty bytes long, as in the labs.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, next } from "../../support/LabHarness.ts"

/** The labs' interval between snapshots, in entries, and their bound on the log, in bytes. */
const interval = 10
const maxLogBytes = 2000

const snapshotting = {
  size: 3,
  snapshotEvery: { entries: interval },
  config: { snapshotTrailingEntries: 0, snapshotChunkBytes: 100 }
}

const roundCount = scaled(30, 3)

const everywhere = { expectedServers: 3, retry: true }
const withoutOne = { expectedServers: 2, retry: true }

const checkLogs = (lab: Lab) =>
  Effect.forEach(lab.servers, (server) =>
    Effect.map(lab.logBytes(server), (bytes) =>
      assert.isBelow(bytes, maxLogBytes, `${server} holds ${bytes} bytes of log`)
    )
  )

/** Half to one and a half intervals of commands: sometimes enough for a snapshot, sometimes for two. */
const startSome = (lab: Lab, server: NodeId) =>
  Effect.gen(function* () {
    const count = yield* Random.nextIntBetween(interval / 2, interval + interval / 2)
    for (let i = 0; i < count; i++) yield* lab.start(server, lab.newCommand())
  })

/** All services have the same state, also those that were restored from snapshots. */
const checkStates = (lab: Lab) =>
  Effect.gen(function* () {
    const index = yield* lab.one(lab.newCommand(), everywhere)
    const [first, ...others] = lab.servers.map(lab.commands)
    assert.strictEqual(first?.length, lab.placeOf(index))
    for (const other of others) assert.deepStrictEqual(other, first)
  })

/** Rounds in which one server is gone while the others take snapshots, and must then catch up. */
const rounds = (
  lab: Lab,
  options: {
    readonly leave: (server: NodeId) => Effect.Effect<void>
    readonly comeBack: (server: NodeId) => Effect.Effect<void>
  }
) =>
  Effect.gen(function* () {
    yield* lab.one(lab.newCommand(), everywhere)
    let leader = yield* lab.checkOneLeader
    for (let round = 0; round < roundCount; round++) {
      const isLeaderGone = round % 3 === 1
      const [victim, sender] = isLeaderGone ? [leader, lab.after(leader, 1)] : [lab.after(leader, 1), leader]
      yield* options.leave(victim)
      yield* lab.one(lab.newCommand(), withoutOne)
      yield* startSome(lab, sender)
      yield* lab.one(lab.newCommand(), withoutOne)
      yield* checkLogs(lab)
      yield* options.comeBack(victim)
      yield* lab.one(lab.newCommand(), everywhere)
      leader = yield* lab.checkOneLeader
    }
    yield* checkStates(lab)
  })

const disconnecting = (lab: Lab) =>
  rounds(lab, {
    leave: (server) => Effect.sync(() => lab.disconnect(server)),
    comeBack: (server) => Effect.sync(() => lab.connect(server))
  })

const crashing = (lab: Lab) => rounds(lab, { leave: lab.crash, comeBack: lab.restart })

lab("the stored log stays small with a snapshot every ten entries", snapshotting, (lab) =>
  Effect.gen(function* () {
    yield* lab.one(lab.newCommand(), everywhere)
    const leader = yield* lab.checkOneLeader
    for (let round = 0; round < roundCount; round++) {
      yield* startSome(lab, leader)
      yield* lab.one(lab.newCommand(), everywhere)
      yield* checkLogs(lab)
    }
    for (const server of lab.servers) assert.isAbove(lab.cluster.state(server).log.base.index, roundCount * 5)
    yield* checkStates(lab)
  })
)

for (const [kind, network] of [
  ["reliable", LinkFaults.reliable],
  ["unreliable", LinkFaults.unreliable]
] as const) {
  for (const [what, play] of [
    ["an isolated follower", disconnecting],
    ["a crashed follower", crashing]
  ] as const) {
    lab(
      `${what} catches up with a snapshot on a network that is ${kind}`,
      { ...snapshotting, network },
      (lab) =>
        Effect.gen(function* () {
          yield* play(lab)
          // Without installed snapshots the test would show nothing.
          assert.isAbove(lab.installs(), roundCount / 6)
        })
    )
  }
}

lab("no index decreases when all servers crash", snapshotting, (lab) =>
  Effect.gen(function* () {
    yield* lab.one(lab.newCommand(), everywhere)
    for (let round = 0; round < 5; round++) {
      yield* startSome(lab, yield* lab.checkOneLeader)
      const before = yield* lab.one(lab.newCommand(), everywhere)
      yield* Effect.forEach(lab.servers, lab.crash)
      yield* Effect.forEach(lab.servers, lab.restart)
      for (const server of lab.servers) {
        const { log, commitIndex, snapshot } = lab.cluster.state(server)
        assert.isAtLeast(log.lastIndex, before)
        // The log on disk also says how far it was committed, which may be after the snapshot.
        assert.isAtLeast(commitIndex, snapshot?.lastIndex ?? 0)
        assert.isAtMost(commitIndex, log.lastIndex)
      }
      assert.isAtLeast(yield* lab.one(lab.newCommand(), everywhere), next(before))
    }
    yield* checkStates(lab)
  })
)

lab("a snapshot survives two restarts of all servers with a small write in between", snapshotting, (lab) =>
  Effect.gen(function* () {
    const restartAll = Effect.andThen(
      Effect.forEach(lab.servers, lab.crash),
      Effect.forEach(lab.servers, lab.restart)
    )
    yield* lab.one(lab.newCommand(), everywhere)
    for (let count = 0; count < interval + 2; count++) yield* lab.one(lab.newCommand(), everywhere)
    yield* restartAll
    // One entry, which makes every server save, and save less than a snapshot's worth.
    yield* lab.one(lab.newCommand(), everywhere)
    yield* restartAll
    yield* lab.one(lab.newCommand(), everywhere)
    for (const server of lab.servers) {
      assert.strictEqual(lab.commands(server).length, interval + 5)
      assert.isAtLeast(lab.cluster.state(server).log.base.index, interval)
    }
    yield* checkStates(lab)
  })
)

const limitBytes = 1000

lab(
  "the log stays within twice its limit in bytes",
  {
    size: 3,
    network: LinkFaults.unreliable,
    // The log has a header for each command, which the service does not count.
    snapshotEvery: { bytes: limitBytes / 2 },
    config: { snapshotTrailingBytes: limitBytes / 2, snapshotChunkBytes: 200 }
  },
  (lab) =>
    Effect.gen(function* () {
      let largest = 0
      for (let count = 0; count < scaled(150, 60); count++) {
        yield* lab.one(`${lab.newCommand()} ${"x".repeat(count % 60)}`, everywhere)
        for (const bytes of yield* Effect.forEach(lab.servers, lab.logBytes)) {
          largest = Math.max(largest, bytes)
          assert.isAtMost(bytes, 2 * limitBytes)
        }
      }
      // The log came close to the bound, and a window of entries stays before the snapshot.
      assert.isAbove(largest, limitBytes)
      for (const bytes of yield* Effect.forEach(lab.servers, lab.logBytes)) assert.isAbove(bytes, 0)
      yield* checkStates(lab)
    })
)
