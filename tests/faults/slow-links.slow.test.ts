/** Clusters with the default timeouts on links of 10 Mbit/s, on virtual time. */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as OnDiskCluster from "@effect-raft/testing/internal/cluster/OnDiskCluster"
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { drainApplyCh, virtually } from "../support/ClusterTest.ts"
import { ListEngine } from "../support/fixtures/ListEngine.ts"
import * as TestStopwatch from "../support/TestStopwatch.ts"

class Latest extends StateMachine.Service<Latest>()("test/Latest", {
  state: Schema.Uint8Array,
  initial: new Uint8Array(0),
  commands: { Put: { payload: { value: Schema.Uint8Array }, apply: (_, { value }) => ({ state: value }) } }
}) {}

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

const bytesPerSecond = 1_250_000
const large = new Uint8Array(900_000).fill(120)

const linksOf = (roundTripMillis: number): LinkFaults.LinkSettings => {
  const delay = [roundTripMillis / 2, roundTripMillis / 2] as const
  return { ...LinkFaults.reliable, requestDelayMillis: delay, replyDelayMillis: delay, inOrder: true }
}

const config = { electionTimeoutMillis: 500, heartbeatIntervalMillis: 100, requestTimeoutMillis: 3000 }
const options = { size: 3, seed: "slow", trace: false, config, network: { ...linksOf(20), bytesPerSecond } }

const test = (
  name: string,
  body: () => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>
) => it.effect(name, () => TestStopwatch.provide(virtually(name, Effect.gen(body))))

/** Waits for the first leader. */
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

const start = Effect.fnUntraced(function* (changed: Partial<TestCluster.Options> = {}) {
  const cluster = yield* TestCluster.make(Latest, { ...options, isDeterministic: false, ...changed })
  const put = (nodeId: string, bytes: number) =>
    Effect.suspend(() => cluster.methods(nodeId).Put({ value: large.subarray(0, bytes) }))
  const drive = <A, E>(effect: Effect.Effect<A, E>) => cluster.drive(effect, { within: "1 minute" })
  return { cluster, put, drive, ...(yield* settle(cluster)) }
})

/** Each caller repeats `call` for eight seconds. Returns the calls per second, or the first failure. */
const repeat = Effect.fnUntraced(function* <E>(callers: number, call: Effect.Effect<unknown, E>) {
  const endMillis = (yield* Clock.currentTimeMillis) + 8000
  let calls = 0
  const caller = Effect.gen(function* () {
    while (true) {
      yield* call
      if ((yield* Clock.currentTimeMillis) > endMillis) return
      calls += 1
    }
  })
  yield* Effect.replicateEffect(caller, callers, { concurrency: callers })
  return calls / 8
})

const together = { concurrency: "unbounded" } as const

describe.each(["leader", "follower"] as const)(
  "900 KB from the %s cause no election while a node is down",
  (role) => {
    const writeOnce = Effect.fnUntraced(function* <E>(
      cluster: AnyNodes<unknown>,
      write: (nodeId: string) => Effect.Effect<unknown, E>
    ) {
      const nodes = yield* settle(cluster)
      yield* cluster.kill(nodes.other)
      yield* cluster.drive(write(nodes[role]))
      yield* cluster.advance("2 seconds")
      nodes.expectNoElection()
      expect(
        cluster.applied(nodes.follower).some((entry) => entry.payload.byteLength >= large.byteLength)
      ).toBe(true)
    })

    test("in memory", function* () {
      const cluster = yield* TestCluster.make(Latest, options)
      yield* writeOnce(cluster, (nodeId) => cluster.methods(nodeId).Put({ value: large }))
    })

    test("with SQL", function* () {
      const cluster = yield* TestCluster.make(Texts, options)
      yield* writeOnce(cluster, (nodeId) => cluster.methods(nodeId).Put({ text: "x".repeat(900_000) }))
    })

    test("with OnDiskRaft", function* () {
      const stateMachine = Layer.sync(OnDiskRaft.OnDiskStateMachine, () => new ListEngine().machine)
      const cluster = yield* OnDiskCluster.make({ ...options, stateMachine })
      yield* writeOnce(cluster, (nodeId) => cluster.local(nodeId).propose(large))
    })

    if (role === "leader")
      test("with Raft", function* () {
        const cluster = yield* ServiceCluster.make({ ...options, app: drainApplyCh })
        yield* writeOnce(cluster, (nodeId) => cluster.local(nodeId).start(large))
      })
  }
)

describe("an import", () => {
  test("that waits at a follower continues at the next leader", function* () {
    const { cluster, drive, leader, other, put } = yield* start()
    const calls = yield* Effect.forkChild(
      Effect.replicateEffect(Effect.isSuccess(put(other, 200_000)), 10, together)
    )
    yield* cluster.advance("50 millis")
    yield* cluster.kill(leader)
    // Only two commands were on the link.
    expect((yield* drive(Fiber.join(calls))).filter(Boolean)).toHaveLength(8)
  })

  for (const [role, bytes] of [
    ["leader", 200_000],
    ["leader", 4000],
    ["follower", 200_000]
  ] as const)
    test(`of ${bytes} bytes each that overloads the ${role} is blamed on the network`, function* () {
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
      const nodes = yield* Effect.provide(start(), logger)
      const call = Effect.timeoutOption(nodes.put(nodes[role], bytes), "1 second")
      yield* nodes.drive(Effect.replicateEffect(call, 4_000_000 / bytes, together))
      const warnings = lines.filter((line) => line.startsWith("Overloaded")).join("\n")
      expect(warnings).toMatch(/network/)
      expect(warnings).not.toMatch(/CPU/)
    })
})

test("a rebuilt follower stays in contact with its leader while it catches up", function* () {
  const { cluster, drive, expectNoElection, follower, leader, put } = yield* start()
  yield* drive(Effect.replicateEffect(put(leader, 900_000), 4))
  yield* cluster.kill(follower)
  yield* cluster.wipe(follower)
  yield* cluster.start(follower)
  while (cluster.appliedIndex(follower) < cluster.appliedIndex(leader)) {
    yield* cluster.advance("50 millis")
    const { role } = cluster.state(leader)
    const contactMillis = role._tag === "Leader" ? role.progress.get(follower)!.contactMillis : 0
    expect((yield* Clock.currentTimeMillis) - contactMillis).toBeLessThan(250)
    expect(cluster.state(follower).role).toMatchObject({ leader })
  }
  expectNoElection()
})

test("a follower does not look up to date while a long message arrives", function* () {
  const { cluster, drive, follower, leader, put } = yield* start()
  cluster.network.configureLink({ from: leader, to: follower }, { bytesPerSecond: 100_000 })
  yield* drive(put(leader, 900_000))
  yield* cluster.advance("6 seconds")
  expect(cluster.state(follower).role).toMatchObject({ leader })
  const { health } = yield* cluster.raftNode(follower).status
  expect(health.state).not.toBe("Healthy")
  expect(health.lagMillis).toBeGreaterThan(6000)
})

test("the refusals of a former leader don't keep its follower from an election", function* () {
  const { cluster, drive, follower, leader, other, put } = yield* start({ network: linksOf(20) })
  yield* cluster.kill(other)
  cluster.network.cut({ from: follower, to: leader })
  yield* cluster.until("the leader has stepped down", () => cluster.leaders().length === 0)
  cluster.network.heal()
  yield* drive(Effect.replicateEffect(put(follower, 1), 500, together))
  expect(cluster.leaders()).toHaveLength(1)
})

test("a leader whose own links carry 10 KB/s is replaced", function* () {
  const { cluster, drive, follower, leader, other, put } = yield* start()
  for (const peer of [follower, other])
    for (const link of [
      { from: leader, to: peer },
      { from: peer, to: leader }
    ])
      cluster.network.configureLink(link, { bytesPerSecond: 10_000 })
  yield* Effect.forkChild(Effect.exit(put(leader, 900_000)))
  yield* drive(put(yield* cluster.awaitLeader({ among: [follower, other], within: "1 second" }), 900_000))
  yield* cluster.kill(leader)
})

describe.each(["leader", "follower"] as const)(
  "on unlimited links, puts of 32 KiB at the %s keep their rate",
  (role) => {
    /** The puts per second that 64 callers reached before bytes were limited. */
    const cases = [
      {
        name: "fsyncs of 300 ms",
        slowDisks: ["leader", "follower", "other"],
        roundTrip: 2,
        before: { leader: 100, follower: 100 }
      },
      {
        name: "such fsyncs only at the followers",
        slowDisks: ["follower", "other"],
        roundTrip: 2,
        before: { leader: 105, follower: 104 }
      },
      { name: "round trips of 400 ms", slowDisks: [], roundTrip: 400, before: { leader: 153, follower: 73 } }
    ] as const
    for (const { before, name, roundTrip, slowDisks } of cases)
      test(`with ${name}`, function* () {
        const electionTimeoutMillis = roundTrip > 150 ? 1400 : 500
        const { cluster, drive, put, ...nodes } = yield* start({
          network: linksOf(roundTrip),
          config: { ...config, electionTimeoutMillis }
        })
        for (const slow of slowDisks) yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodes[slow]), 300)
        // As in TCP, the window needs a few round trips to open.
        yield* drive(Effect.replicateEffect(put(nodes[role], 32 * 1024), 32, together))
        const perSecond = yield* drive(repeat(64, put(nodes[role], 32 * 1024)))
        expect(perSecond).toBeGreaterThan(0.85 * before[role])
      })
  }
)
