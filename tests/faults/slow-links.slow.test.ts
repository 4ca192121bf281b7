/**
 * Tests how a cluster copes with large commands on slow links. The clusters have three nodes, and are
 * simulated on virtual time. Unless a test says otherwise, they have the default timeouts, and links of 10
 * Mbit/s with round trips of 20 ms.
 *
 * A link delivers messages in order, as TCP does, so heartbeats wait behind a long message. Two mechanisms of
 * `@effect-raft/core` deal with that:
 *
 * - `SlowLink` counts each 32 KiB that arrive from a peer as _contact_ with it, which prevents an election
 *   even though no whole message has arrived.
 * - `ByteWindow` limits the bytes of commands that are on a link. Further commands wait at their node. The
 *   limit, or _window_, starts at 256 KiB, and grows with the rate at which the link delivers.
 */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as OnDiskCluster from "@effect-raft/testing/internal/cluster/OnDiskCluster"
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { drainApplyCh, onVirtualTime } from "../support/ClusterTest.ts"
import { ListEngine } from "../support/fixtures/ListEngine.ts"
import * as LogCapture from "../support/LogCapture.ts"
import * as TestStopwatch from "../support/TestStopwatch.ts"

/** An in-memory state machine that keeps only the last value, so its state stays small. */
class Latest extends StateMachine.Service<Latest>()("test/Latest", {
  state: Schema.Uint8Array,
  initial: new Uint8Array(0),
  commands: { Put: { payload: { value: Schema.Uint8Array }, apply: (_, { value }) => ({ state: value }) } }
}) {}

/** A SQL machine that stores each text. */
class Texts extends SqlMachine.Service<Texts>()("test/Texts", {
  migrations: ["CREATE TABLE texts (text TEXT) STRICT"],
  commands: {
    Put: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (sql, { text }) => ({ success: sql.run`INSERT INTO texts VALUES (${text})` })
    }
  }
}) {}

/** 10 Mbit/s. */
const bytesPerSecond = 1_250_000
/** A command of this size takes 720 ms on such a link, which is longer than the election timeout. */
const largeBytes = 900_000
const largeValue = new Uint8Array(largeBytes).fill("x".charCodeAt(0))

/** Links that lose nothing, deliver in order, and have no limit on their bandwidth. */
const linksOf = ({ roundTripMillis }: { roundTripMillis: number }): LinkFaults.LinkSettings => {
  const delay = [roundTripMillis / 2, roundTripMillis / 2] as const
  return { ...LinkFaults.reliable, requestDelayMillis: delay, replyDelayMillis: delay, inOrder: true }
}

/** The library's default timeouts. */
const config = { electionTimeoutMillis: 500, heartbeatIntervalMillis: 100, requestTimeoutMillis: 3000 }
const unlimitedLinks = linksOf({ roundTripMillis: 20 })
const options = {
  size: 3,
  seed: "slow",
  trace: false,
  config,
  network: { ...unlimitedLinks, bytesPerSecond }
}

/**
 * Declares a test on a virtual clock, in which SQL statements take no time. Its title is the seed of
 * `Random`.
 */
const test = (
  name: string,
  body: () => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>
) => it.effect(name, () => TestStopwatch.provide(onVirtualTime(name, Effect.gen(body))))

/**
 * Waits for the first leader, and two seconds more. Returns the ids of the leader and of the two followers,
 * which are called `follower` and `other`. `expectNoElection` asserts that the leader and its term are still
 * the same.
 */
const settle = Effect.fnUntraced(function* (cluster: AnyNodes<unknown>) {
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("2 seconds")
  const { currentTerm } = cluster.state(leader)
  const [follower, other] = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  return {
    leader,
    follower: follower!,
    other: other!,
    expectNoElection: () =>
      expect([cluster.leaders(), cluster.state(leader).currentTerm]).toEqual([[leader], currentTerm])
  }
})

/**
 * Starts a cluster of `Latest`, and lets it settle. `put` writes a value of the given size at a node, and
 * `drive` advances the virtual clock until an effect has ended.
 */
const start = Effect.fnUntraced(function* (overrides: Partial<TestCluster.Options> = {}) {
  const cluster = yield* TestCluster.make(Latest, { ...options, isDeterministic: false, ...overrides })
  const put = (nodeId: string, { bytes }: { bytes: number }) =>
    Effect.suspend(() => cluster.methods(nodeId).Put({ value: largeValue.subarray(0, bytes) }))
  const drive = <A, E>(effect: Effect.Effect<A, E>) => cluster.drive(effect, { within: "1 minute" })
  return { cluster, put, drive, ...(yield* settle(cluster)) }
})

/**
 * Lets each caller repeat `call` for eight seconds, and returns the calls per second. Fails if a call fails.
 */
const measureRate = Effect.fnUntraced(function* <E>(
  call: Effect.Effect<unknown, E>,
  { callers }: { callers: number }
) {
  const seconds = 8
  const endMillis = (yield* Clock.currentTimeMillis) + seconds * 1000
  let calls = 0
  const caller = Effect.gen(function* () {
    while (true) {
      yield* call
      if ((yield* Clock.currentTimeMillis) > endMillis) return
      calls += 1
    }
  })
  yield* Effect.replicateEffect(caller, callers, { concurrency: callers })
  return calls / seconds
})

const allAtOnce = { concurrency: "unbounded" } as const

describe.each(["leader", "follower"] as const)(
  "a write of 900 KB at the %s causes no election while the third node is down",
  (role) => {
    /**
     * With the third node down, the leader keeps its quorum only through the link that the write fills. The
     * follower must apply the large entry, and the leader must stay.
     */
    const checkLargeWrite = Effect.fnUntraced(function* <E>(
      cluster: AnyNodes<unknown>,
      write: (nodeId: string) => Effect.Effect<unknown, E>
    ) {
      const nodes = yield* settle(cluster)
      yield* cluster.kill(nodes.other)
      yield* cluster.drive(write(nodes[role]))
      yield* cluster.advance("2 seconds")
      nodes.expectNoElection()
      const applied = cluster.applied(nodes.follower)
      expect(applied.some((entry) => entry.payload.byteLength >= largeBytes)).toBe(true)
    })

    test("with an in-memory state machine", function* () {
      const cluster = yield* TestCluster.make(Latest, options)
      yield* checkLargeWrite(cluster, (nodeId) => cluster.methods(nodeId).Put({ value: largeValue }))
    })

    test("with a SQL machine", function* () {
      const cluster = yield* TestCluster.make(Texts, options)
      yield* checkLargeWrite(cluster, (nodeId) =>
        cluster.methods(nodeId).Put({ text: "x".repeat(largeBytes) })
      )
    })

    test("with OnDiskRaft", function* () {
      // `ListEngine` is a fake storage engine that keeps the commands in a list.
      const stateMachine = Layer.sync(OnDiskRaft.OnDiskStateMachine, () => new ListEngine().machine)
      const cluster = yield* OnDiskCluster.make({ ...options, stateMachine })
      yield* checkLargeWrite(cluster, (nodeId) => cluster.local(nodeId).propose(largeValue))
    })

    // The `Raft` service accepts commands only at the leader.
    if (role === "leader")
      test("with the low-level Raft service", function* () {
        // `drainApplyCh` is an application that discards the committed entries.
        const cluster = yield* ServiceCluster.make({ ...options, app: drainApplyCh })
        yield* checkLargeWrite(cluster, (nodeId) => cluster.local(nodeId).start(largeValue))
      })
  }
)

describe("a burst of writes", () => {
  test("that waits at a follower goes to the next leader if the leader dies", function* () {
    const { cluster, drive, leader, other, put } = yield* start()
    const calls = yield* Effect.forkChild(
      Effect.replicateEffect(Effect.isSuccess(put(other, { bytes: 200_000 })), 10, allAtOnce)
    )
    yield* cluster.advance("50 millis")
    yield* cluster.kill(leader)
    // Two of the ten commands fill the initial window of 256 KiB. Those were on the link when the leader
    // died, and fail. The other eight had not been sent yet.
    const successes = (yield* drive(Fiber.join(calls))).filter(Boolean)
    expect(successes).toHaveLength(8)
  })

  for (const { bytes, role } of [
    { role: "leader", bytes: 200_000 },
    { role: "leader", bytes: 4000 },
    { role: "follower", bytes: 200_000 }
  ] as const)
    test(`of ${bytes} bytes each makes the overloaded ${role} blame the network, and not the CPU`, function* () {
      const logs = LogCapture.make()
      const nodes = yield* Effect.provide(start(), logs.layer)
      // The link needs over three seconds for the burst, but the callers wait for only one.
      const burstBytes = 4_000_000
      const call = Effect.timeoutOption(nodes.put(nodes[role], { bytes }), "1 second")
      yield* nodes.drive(Effect.replicateEffect(call, burstBytes / bytes, allAtOnce))
      const warnings = logs.lines.filter((line) => line.startsWith("Overloaded")).join("\n")
      expect(warnings).toMatch(/network/)
      expect(warnings).not.toMatch(/CPU/)
    })
})

describe("contact that prevents an election", () => {
  test("a follower that has lost its data stays in contact with its leader while it catches up", function* () {
    const { cluster, drive, expectNoElection, follower, leader, put } = yield* start()
    // The follower will need almost three seconds to receive these four entries again.
    yield* drive(Effect.replicateEffect(put(leader, { bytes: largeBytes }), 4))
    yield* cluster.kill(follower)
    yield* cluster.wipe(follower)
    yield* cluster.start(follower)

    // Until it has caught up, the follower knows its leader, and the leader has heard from it within half an
    // election timeout.
    while (cluster.appliedIndex(follower) < cluster.appliedIndex(leader)) {
      yield* cluster.advance("50 millis")
      const { role } = cluster.state(leader)
      assert(role._tag === "Leader", "the leader has stepped down")
      const silentMillis = (yield* Clock.currentTimeMillis) - role.progress.get(follower)!.contactMillis
      expect(silentMillis).toBeLessThan(config.electionTimeoutMillis / 2)
      expect(cluster.state(follower).role).toMatchObject({ leader })
    }
    expectNoElection()
  })

  test("while a long message arrives, a follower keeps its leader, but reports that it lags", function* () {
    const { cluster, drive, follower, leader, put } = yield* start()
    // The command takes nine seconds on this link. The leader commits it with the other follower.
    cluster.network.configureLink({ from: leader, to: follower }, { bytesPerSecond: 100_000 })
    yield* drive(put(leader, { bytes: largeBytes }))
    yield* cluster.advance("6 seconds")
    expect(cluster.state(follower).role).toMatchObject({ leader })
    const { health } = yield* cluster.raftNode(follower).status
    expect(health.state).not.toBe("Healthy")
    expect(health.lagMillis).toBeGreaterThan(6000)
  })
})

describe("traffic that must not prevent an election", () => {
  test("a former leader that refuses its follower's commands does not keep that follower from an election", function* () {
    const { cluster, drive, follower, leader, other, put } = yield* start({ network: unlimitedLinks })

    // The leader loses its quorum and steps down. The follower has heard from it all along.
    yield* cluster.kill(other)
    cluster.network.cut({ from: follower, to: leader })
    yield* cluster.until("the leader has stepped down", () => cluster.leaders().length === 0)

    // The follower forwards many commands, and gets a refusal for each. If those counted as contact with a
    // leader, they would postpone the election, and the calls would fail.
    cluster.network.heal()
    yield* drive(Effect.replicateEffect(put(follower, { bytes: 1 }), 500, allAtOnce))
    expect(cluster.leaders()).toHaveLength(1)
  })

  test("a leader whose links carry only 10 KB/s is replaced when a large write blocks them", function* () {
    const { cluster, drive, follower, leader, other, put } = yield* start()
    // At this rate, 32 KiB take over three seconds, so the arriving bytes count as contact too rarely.
    for (const peer of [follower, other]) {
      cluster.network.configureLink({ from: leader, to: peer }, { bytesPerSecond: 10_000 })
      cluster.network.configureLink({ from: peer, to: leader }, { bytesPerSecond: 10_000 })
    }
    yield* Effect.forkChild(Effect.exit(put(leader, { bytes: largeBytes })))

    // One of the others must take over within a second, and be able to commit a large write.
    const newLeader = yield* cluster.awaitLeader({ among: [follower, other], within: "1 second" })
    yield* drive(put(newLeader, { bytes: largeBytes }))
    yield* cluster.kill(leader)
  })
})

describe.each(["leader", "follower"] as const)(
  "on links of unlimited bandwidth, the window costs writes at the %s less than 15 percent of their rate",
  (role) => {
    // Slow disks and long round trips must not be mistaken for a full link. `baseline` is the number of puts
    // per second that 64 callers reached at the leader and at a follower before the library had the window.
    const cases = [
      {
        name: "fsyncs of 300 ms",
        slowDisks: ["leader", "follower", "other"],
        roundTripMillis: 2,
        baseline: { leader: 100, follower: 100 }
      },
      {
        name: "fsyncs of 300 ms only at the followers",
        slowDisks: ["follower", "other"],
        roundTripMillis: 2,
        baseline: { leader: 105, follower: 104 }
      },
      {
        name: "round trips of 400 ms",
        slowDisks: [],
        roundTripMillis: 400,
        baseline: { leader: 153, follower: 73 }
      }
    ] as const
    for (const { baseline, name, roundTripMillis, slowDisks } of cases)
      test(`with ${name}`, function* () {
        // The default timeout suits round trips of up to 150 ms. An operator would raise it for longer ones.
        const electionTimeoutMillis = roundTripMillis > 150 ? 1400 : config.electionTimeoutMillis
        const { cluster, drive, put, ...nodes } = yield* start({
          network: linksOf({ roundTripMillis }),
          config: { ...config, electionTimeoutMillis }
        })
        for (const slowNode of slowDisks)
          yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodes[slowNode]), 300)
        const write = put(nodes[role], { bytes: 32 * 1024 })
        // As in TCP, the window needs a few round trips to open.
        yield* drive(Effect.replicateEffect(write, 32, allAtOnce))
        const perSecond = yield* drive(measureRate(write, { callers: 64 }))
        expect(perSecond).toBeGreaterThan(0.85 * baseline[role])
      })
  }
)
