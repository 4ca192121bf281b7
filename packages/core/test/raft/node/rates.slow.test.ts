/**
 * Tests the throughput of a cluster under several kinds of load. The simulator's bounds on throughput must
 * hold for every random scenario, so they miss a bug that only divides one rate by three. Each test here aims
 * at one rate, and requires about 60 % of the measured figure beside it, because harmless changes move these
 * figures too.
 *
 * `run` starts three real nodes on virtual time. Their handlers take as much of that time as the caller asks
 * for, so the figures do not depend on the host. An _import_ is a steady stream of large commands, and a
 * _load spike_ is more calls than the leader can serve. "Between regions" means a round trip of 150 ms.
 */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { type Call, run, timed, type World } from "../../support/LoadSpike.ts"

/** The default timeouts. */
const config = { electionTimeoutMillis: 500, heartbeatIntervalMillis: 100, requestTimeoutMillis: 3000 }
const concurrently = { concurrency: "unbounded" } as const

/**
 * The settings of the links between the nodes. Each direction takes half of the round trip, give or take 5 %.
 * With fixed delays, all seeds would give the same figures.
 */
const makeLinks = (roundTripMillis: number, bytesPerSecond?: number): LinkFaults.LinkSettings => {
  const delay = [0.475 * roundTripMillis, 0.525 * roundTripMillis] as const
  return { ...LinkFaults.resolve({ requestDelay: delay, replyDelay: delay, inOrder: true }), bytesPerSecond }
}

/** A small command at a node, whose handler takes `millis`. */
const smallCommand = ({ cluster }: World, nodeId: NodeId, millis = 0): Call => {
  const mill = cluster.methods(nodeId)
  return (id) => mill.Work({ id, millis, replyBytes: 0 })
}

/** A large command. It has another tag than a small one, because a leader estimates the cost of each tag. */
const largeCommand = ({ cluster }: World, nodeId: NodeId, bytes: number, millis = 0): Call => {
  const mill = cluster.methods(nodeId)
  const text = "x".repeat(bytes)
  return (id) => mill.Store({ id, millis, replyBytes: 0, text })
}

/**
 * Each caller repeats `call`, and every call must succeed. Returns the rate during the `millis` that follow
 * the warm-up, and the duration of the slowest call.
 */
const measure = Effect.fnUntraced(function* (
  call: Call,
  { callers, millis, warmUpMillis = 0 }: { callers: number; millis: number; warmUpMillis?: number }
) {
  const fromMillis = (yield* Clock.currentTimeMillis) + warmUpMillis
  let answers = 0
  let slowestMillis = 0
  const caller = Effect.gen(function* () {
    while (true) {
      const { end, tookMillis } = yield* timed(call)
      expect(end).toBe("Answered")
      slowestMillis = Math.max(slowestMillis, tookMillis)
      const nowMillis = yield* Clock.currentTimeMillis
      if (nowMillis > fromMillis + millis) return
      if (nowMillis > fromMillis) answers += 1
    }
  })
  yield* Effect.replicateEffect(caller, callers, concurrently)
  return { perSecond: (1000 * answers) / millis, slowestMillis }
})

const seeds = Array.from({ length: scaled(1) }, (_, index) => `${index + 1}`)

describe.each(seeds)("with seed %s", (seed) => {
  /** Runs a scenario after the cluster has been idle for 2 s, and checks that its load causes no election. */
  const runOn = <A>(network: LinkFaults.LinkSettings, scenario: (world: World) => Effect.Effect<A>): A =>
    run(
      Effect.fnUntraced(function* (world) {
        const { cluster, leader } = world
        yield* Effect.sleep(2000)
        const { currentTerm } = cluster.state(leader)
        const result = yield* scenario(world)
        expect([cluster.leaders(), cluster.state(leader).currentTerm]).toEqual([[leader], currentTerm])
        return result
      }),
      { config, network, seed }
    )

  it("imports through the leader and a follower both keep their rate on slow links, and small calls stay quick", () => {
    const bytes = 200_000
    const millis = 8000
    const tenMegabitLinks = makeLinks(20, 1_250_000)
    const { atFollower, atLeader, reads, writes } = runOn(tenMegabitLinks, (world) => {
      const { cluster, follower, leader } = world
      const read: Call = (id) => cluster.methods(leader).Count({ id, millis: 0, replyBytes: 0 })
      return Effect.all(
        {
          atLeader: measure(largeCommand(world, leader, bytes), { callers: 16, millis }),
          atFollower: measure(largeCommand(world, follower, bytes), { callers: 16, millis }),
          writes: measure(smallCommand(world, leader), { callers: 1, millis }),
          reads: measure(read, { callers: 1, millis })
        },
        concurrently
      )
    })
    // Measured: 4.1 and 1.9 commands a second, of the 6.25 that a link of 10 Mbit/s carries.
    expect(atLeader.perSecond).toBeGreaterThan(2.5)
    expect(atFollower.perSecond).toBeGreaterThan(1.1)
    // Measured: 960 and 640 ms.
    expect(writes.slowestMillis).toBeLessThan(1600)
    expect(reads.slowestMillis).toBeLessThan(1070)
  })

  it("many callers with small commands keep their rate between regions", () => {
    const { perSecond } = runOn(makeLinks(150), (world) =>
      measure(smallCommand(world, world.leader), { callers: 600, warmUpMillis: 1200, millis: 1500 })
    )
    // Measured: 4,000 a second, which is one command for each caller and round trip.
    expect(perSecond).toBeGreaterThan(2400)
  })

  it("an import through a follower keeps its rate on slow disks", () => {
    const scenario = Effect.fnUntraced(function* (world: World) {
      const { cluster, follower, leader } = world
      const fsyncMillis = 300
      for (const nodeId of cluster.nodeIds)
        yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), fsyncMillis)
      const imported = measure(largeCommand(world, follower, 100_000), { callers: 32, millis: 2400 })
      // A caller at the leader keeps the disks busy, so a command also waits for the fsync in progress.
      const atLeader = measure(smallCommand(world, leader), { callers: 1, millis: 2400 })
      return yield* Effect.zipWith(imported, atLeader, ({ perSecond }) => perSecond, { concurrent: true })
    })
    // Measured: 39 a second.
    expect(runOn(makeLinks(2), scenario)).toBeGreaterThan(23)
  })

  it("small commands keep their share when an import begins late in a load spike", () => {
    const { small } = runOn(makeLinks(2), (world) => {
      const smallCall = smallCommand(world, world.leader, 10)
      const largeCall = largeCommand(world, world.leader, 10_000, 10)
      // Both kinds take 10 ms. The small commands have the leader to themselves for 10 s, and are measured
      // from half a second after the import begins.
      return Effect.all(
        {
          small: measure(smallCall, { callers: 40, warmUpMillis: 10_500, millis: 4000 }),
          large: Effect.delay(measure(largeCall, { callers: 40, millis: 4500 }), 10_000)
        },
        concurrently
      )
    })
    // Measured: 47 a second, about half of what the leader can serve.
    expect(small.perSecond).toBeGreaterThan(28)
  })

  it.each([500, 900])(
    "large commands between regions keep their rate during a load spike: %i KB",
    (kilobytes) => {
      const { large } = runOn(makeLinks(150), (world) => {
        const smallCall = smallCommand(world, world.leader, 10)
        const largeCall = largeCommand(world, world.leader, 1000 * kilobytes)
        return Effect.all(
          {
            small: measure(smallCall, { callers: 60, millis: 8000 }),
            large: Effect.delay(measure(largeCall, { callers: 4, warmUpMillis: 2000, millis: 5000 }), 1000)
          },
          concurrently
        )
      })
      // Measured: 9.2 MB a second with both sizes.
      const megabytesPerSecond = (large.perSecond * kilobytes) / 1000
      expect(megabytesPerSecond).toBeGreaterThan(5.5)
    }
  )
})
