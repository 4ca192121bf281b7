/**
 * Tests the option `preferredLeader` on nodes with the autopilot. It lists nodes, best first, and the first
 * of them that keeps up with the log is meant to lead. The autopilot must follow the list too when it
 * transfers leadership.
 *
 * The nodes run in virtual time. `Piloted.make` starts three unless a `size` is given, and `declare` changes
 * the members that the cluster is meant to have.
 */
import { makeRng } from "@effect-raft/testing/internal/Rng"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { onVirtualTime } from "../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as Piloted from "../support/Piloted.ts"

/** The ids of the first nodes: `firstNodeIds(3)` is n1, n2 and n3. */
const { firstNodeIds } = Piloted

it.effect("a list that names a node twice is refused", () =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(Piloted.make({ preferredLeader: ["n2", "n1", "n2"] }))
    assert.match(error.message, /preferredLeader.*n2 is listed twice/)
  })
)

it.effect("a node logs its list, and marks a name that is not a member", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    yield* Effect.provide(Piloted.make({ preferredLeader: ["n2", "n9", "n3"] }), logs.layer)
    assert.include(logs.lines.join(), "best first: n2, n9 (not a member), n3")
  })
)

it.effect(
  "a leader that is about to stop hands over to the next member in the list, and does not lead again",
  () =>
    Effect.gen(function* () {
      const { autopilot, cluster } = yield* Piloted.make({
        preferredLeader: ["n2", "n9", "n3"],
        maxStopDelay: "1 minute"
      })
      // Give n2 the time to take over.
      yield* cluster.advance("5 seconds")
      yield* cluster.drive(autopilot("n2").prepareStop())
      assert.strictEqual(yield* cluster.awaitLeader(), "n3")

      // n2 is the best in the list and still runs, because it has only prepared to stop.
      yield* cluster.advance("10 seconds")
      assert.strictEqual(yield* cluster.awaitLeader(), "n3")
    })
)

it.effect("a leader that is no longer declared hands over directly to the best voter that is declared", () =>
  Effect.gen(function* () {
    const { atLeader, cluster, declare } = yield* Piloted.make({
      size: 5,
      declared: firstNodeIds(5),
      preferredLeader: ["n5", "n4", "n3"]
    })
    yield* cluster.advance("5 seconds")
    const before = yield* atLeader((node) => node.status)
    yield* declare(firstNodeIds(3))
    yield* cluster.advance("20 seconds")
    const after = yield* atLeader((node) => node.status)
    assert.strictEqual(before.nodeId, "n5")
    assert.strictEqual(after.nodeId, "n3")
    assert.strictEqual(after.term - before.term, 1, "no other node has led in between")
  })
)

/**
 * Puts a cluster through random faults while a client writes, and then takes down up to a minority of its
 * nodes for good. Checks that the best preferred leader that is still up takes over, and stays the leader.
 */
const checkLeaderAfterFaults = Effect.fnUntraced(function* (seed: string) {
  const rng = makeRng(seed)
  const size = rng.oneOf([3, 5])
  /** All node ids, in a new random order. */
  const shuffledIds = () => {
    const ids: Array<string> = []
    for (const id of firstNodeIds(size)) ids.splice(rng.within([0, ids.length]), 0, id)
    return ids
  }
  // One node is not in the list.
  const preferredLeader = shuffledIds().slice(1)
  const { atLeader, autopilot, cluster } = yield* Piloted.make({
    size,
    seed,
    preferredLeader,
    maxStopDelay: "3 seconds",
    network: { requestDelay: [1, 20], replyDelay: [1, 20], inOrder: true },
    trace: false
  })
  const write = Effect.ignore(cluster.client(Journal).Append({ text: "more" }))
  const writer = yield* Effect.forkScoped(Effect.forever(Effect.andThen(write, Effect.sleep(200))))

  /** Lets a random time pass: either less than the election timeout of 500 ms, or up to several of them. */
  const pause = Effect.suspend(() => {
    const maxMillis = rng.oneOf([300, 4000])
    return cluster.advance(rng.within([1, maxMillis]))
  })
  /** Stops a node as a signal would: the autopilot first waits until the cluster can do without it. */
  const terminate = (id: string) =>
    Effect.andThen(cluster.drive(autopilot(id).prepareStop()), cluster.stop(id))
  /** Takes all these nodes down, and then starts them again, with a pause after each step. */
  const restart = Effect.fnUntraced(function* (
    ids: ReadonlyArray<string>,
    takeDown: (id: string) => Effect.Effect<void, unknown>
  ) {
    for (const id of ids) yield* Effect.andThen(takeDown(id), pause)
    for (const id of ids) yield* Effect.andThen(cluster.start(id), pause)
  })

  const crashOneOrTwo = () => restart(shuffledIds().slice(0, rng.within([1, 2])), cluster.kill)
  const restartOne = () => restart(shuffledIds().slice(0, 1), cluster.stop)
  const rollOut = () => Effect.forEach(shuffledIds(), (id) => restart([id], terminate))
  /** Cuts one node off from some of the others, but not all. This replaces the previous partition. */
  const partitionPartly = Effect.fnUntraced(function* () {
    const [one, ...others] = shuffledIds()
    yield* cluster.heal
    for (const other of others.slice(0, rng.within([1, size - 2]))) {
      yield* cluster.cut({ from: one!, to: other })
      yield* cluster.cut({ from: other, to: one! })
    }
    yield* pause
  })

  // Inject the faults, one after the other.
  const faults = [crashOneOrTwo, restartOne, rollOut, partitionPartly]
  const faultCount = rng.within([3, 8])
  for (let count = 0; count < faultCount; count++) {
    const injectFault = rng.oneOf(faults)
    yield* injectFault()
  }

  // Take down up to a minority for good, and end the other faults.
  const down = shuffledIds().slice(0, rng.within([0, (size - 1) / 2]))
  for (const id of down) {
    const takeDown = rng.oneOf([cluster.kill, terminate])
    yield* takeDown(id)
  }
  yield* cluster.heal
  yield* Fiber.interrupt(writer)

  // The best node that is up must take over. After the faults, the transfer to it may have to wait for a
  // backoff, which lasts at most 160 seconds.
  const best = preferredLeader.find((id) => !down.includes(id))!
  yield* cluster.advance("2 seconds")
  yield* cluster.awaitLeader({ among: [best], within: "3 minutes" })

  // It must stay the leader, without another election.
  const { term } = yield* atLeader((node) => node.status)
  yield* cluster.advance("10 minutes")
  assert.include(yield* atLeader((node) => node.status), { nodeId: best, term })
})

// `TEST_SCALE=50` runs 200 seeds.
const seeds = Array.from({ length: scaled(4) }, (_, index) => String(index + 1))

it.effect.each(seeds)(
  "after crashes, partial partitions and rollouts, the best voter that is up leads for ten minutes (seed %s)",
  (seed) => onVirtualTime(seed, checkLeaderAfterFaults(seed))
)
