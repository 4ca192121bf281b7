/**
 * Tests the delayed stop. A node that is asked to stop announces that to its peers, and waits until the other
 * voters form a majority without it, or until `maxStopDelay` is over. It does not wait where waiting cannot
 * help. `StopRules.ts` has the rules.
 *
 * The nodes are real, and run in virtual time. `Piloted.make` starts three unless a `size` is given, and n1
 * leads. With `declared`, a fake _member source_ names the members that the cluster is meant to have, and
 * `declare` changes its answer. A member that the source leaves out is removed as soon as it announces its
 * stop, but otherwise only after 5 seconds. `members` lists the leader's members.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Piloted from "../support/Piloted.ts"

/** The ids of the first nodes: `firstNodeIds(3)` is n1, n2 and n3. */
const { firstNodeIds } = Piloted

/** Starts a cluster whose nodes delay a stop for up to a minute, which is longer than the tests run. */
const make = Effect.fnUntraced(function* (options: Parameters<typeof Piloted.make>[0] = {}) {
  const piloted = yield* Piloted.make({ maxStopDelay: "1 minute", ...options })
  const { autopilot, cluster } = piloted
  yield* cluster.advance("1 second")
  /** The nodes that have ended their wait, and so are closing or closed, in that order. */
  const stopped: Array<string> = []
  /**
   * Asks a node to stop, as `NodeRaft.launch` does at a signal, and returns at once. When the node has ended
   * its wait, it keeps running for another `closeMillis`, like a process that takes time to close.
   */
  const terminate = (nodeId: string, { closeMillis = 0 } = {}) =>
    autopilot(nodeId)
      .prepareStop()
      .pipe(
        Effect.andThen(Effect.sync(() => stopped.push(nodeId))),
        Effect.andThen(Effect.sleep(closeMillis)),
        Effect.andThen(cluster.stop(nodeId)),
        Effect.forkScoped({ startImmediately: true })
      )
  return { ...piloted, stopped, terminate }
})

describe("a node that is asked to stop", () => {
  it.effect("stops at once if all others are healthy, and transfers leadership first if it leads", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      yield* terminate("n1", { closeMillis: 1_000 })
      yield* cluster.advance("1 milli")
      assert.deepStrictEqual(stopped, ["n1"])
      // n1 has not closed yet, which would transfer leadership too.
      assert.strictEqual((yield* cluster.node("n2").status).role, "Leader")
      assert.strictEqual(yield* cluster.awaitLeader(), "n2")
    })
  )

  it.effect.each([
    { role: "the leader", id: "n1", other: "n2" },
    { role: "a follower", id: "n2", other: "n1" }
  ])("waits while another voter is down, and stops when that one has caught up: $role", ({ id, other }) =>
    Effect.gen(function* () {
      const { activityOf, autopilot, cluster, stopped, startWriter, terminate } = yield* make()
      yield* cluster.kill("n3")
      const writes = yield* startWriter(other)

      // While n3 is down, the node waits and says why. If it is the leader, it hands over all the same.
      yield* terminate(id)
      yield* cluster.advance("30 seconds")
      assert.deepStrictEqual(stopped, [])
      assert.strictEqual(yield* cluster.awaitLeader(), other)
      assert.include(yield* activityOf(id), "n3 is not connected")
      assert.isTrue((yield* autopilot(id).status).isStopping)

      // When n3 is back, the node stops. The writer has tried every 100 ms for 32 seconds, and never
      // failed.
      yield* cluster.start("n3")
      yield* cluster.advance("2 seconds")
      assert.deepStrictEqual(stopped, [id])
      assert.strictEqual(writes.failed, 0)
      assert.isAbove(writes.succeeded, 300)
    })
  )

  it.effect.each([
    {
      title: "stops if all voters are asked to",
      terminated: firstNodeIds(3),
      down: [],
      expected: firstNodeIds(3)
    },
    { title: "waits while a voter is down", terminated: ["n2"], down: ["n3"], expected: [] }
  ])("ignores a permanent learner that keeps running, and so $title", ({ down, expected, terminated }) =>
    Effect.gen(function* () {
      const { atLeader, cluster, stopped, terminate } = yield* make({ spares: 1 })
      yield* atLeader((node) =>
        node.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      )
      yield* cluster.advance("1 second")
      for (const id of down) yield* cluster.kill(id)
      for (const id of terminated) yield* terminate(id)
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(stopped.toSorted(), expected)
    })
  )

  it.effect("stops exactly when `maxStopDelay` is over, although a voter is still down", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make({ maxStopDelay: "10 seconds" })
      yield* cluster.kill("n3")
      yield* terminate("n2")
      yield* cluster.advance("9999 millis")
      assert.deepStrictEqual(stopped, [])
      yield* cluster.advance("1 milli")
      assert.deepStrictEqual(stopped, ["n2"])
    })
  )

  it.effect("waits while the others reach the leader, but cannot reach each other", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      yield* cluster.cut({ from: "n2", to: "n3" })
      yield* cluster.cut({ from: "n3", to: "n2" })
      // After its restart, n3 has never been connected to n2, as if it had a stale DNS record.
      yield* cluster.restart("n3")
      yield* cluster.advance("2 seconds")

      // n2 and n3 could not elect a leader, and neither could lead the other. So n1 waits, and keeps leading.
      yield* terminate("n1")
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(stopped, [])
      assert.strictEqual((yield* cluster.node("n1").status).role, "Leader")

      yield* cluster.heal
      yield* cluster.advance("2 seconds")
      assert.deepStrictEqual(stopped, ["n1"])
    })
  )

  it.effect(
    "waits while the third node is a learner that awaits its promotion, although only two nodes vote",
    () =>
      Effect.gen(function* () {
        const { atLeader, cluster, stopped, terminate } = yield* make()

        // This is how the autopilot rebuilds a voter that has lost its data. In a cluster that is meant to
        // have only two voters, n2 would not wait.
        yield* cluster.kill("n3")
        yield* atLeader((node) => node.changeMembership({ _tag: "Demote", nodeId: "n3", autoPromote: true }))
        yield* terminate("n2")
        yield* cluster.advance("10 seconds")
        assert.deepStrictEqual(stopped, [])

        yield* cluster.start("n3")
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(stopped, ["n2"])
      })
  )

  it.effect("stops waiting when the cluster has no leader", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      yield* cluster.kill("n1")
      yield* cluster.kill("n3")
      yield* terminate("n2")
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(stopped, ["n2"])
    })
  )
})

describe("a node that is asked to stop, in a cluster with a member source,", () => {
  it.effect("is removed first if it is no longer declared, so that a further node can stop at once", () =>
    Effect.gen(function* () {
      const { autopilot, cluster, declare, stopped, members, terminate } = yield* make({
        size: 5,
        declared: firstNodeIds(5)
      })
      yield* declare(firstNodeIds(3))
      yield* terminate("n5")
      yield* terminate("n4")
      yield* cluster.until("both have stopped", () => stopped.length === 2, { within: "2 seconds" })
      assert.strictEqual(yield* members, "n1 n2 n3")
      assert.isTrue((yield* cluster.drive(autopilot("n2").okToStop)).isOk)
    })
  )

  it.effect.each([
    { role: "the leader", id: "n1" },
    { role: "a follower", id: "n3" }
  ])(
    "is removed while it drains if the source leaves it out, but others that are left out stay: $role",
    ({ id }) =>
      Effect.gen(function* () {
        const { autopilot, cluster, declare, members } = yield* make({ size: 5, declared: firstNodeIds(5) })
        yield* declare(["n2"])
        // The argument is the _drain_, in which an application finishes its work. This one never ends.
        yield* Effect.forkScoped(autopilot(id).prepareStop(Effect.never))
        yield* cluster.advance("4 seconds")
        const others = firstNodeIds(5).filter((other) => other !== id)
        assert.strictEqual(yield* members, others.join(" "))
      })
  )

  it.effect(
    "no longer counts as stopping after its restart, so it is not removed at once if the source omits it",
    () =>
      Effect.gen(function* () {
        const { cluster, declare, members, terminate } = yield* make({ declared: firstNodeIds(3) })
        yield* terminate("n3")
        yield* cluster.advance("100 millis")
        yield* cluster.start("n3")
        yield* cluster.advance("1 second")
        yield* declare(firstNodeIds(2))
        yield* cluster.advance("3 seconds")
        assert.strictEqual(yield* members, "n1 n2 n3")
      })
  )

  it.effect("still waits for a majority if the source has only just begun to declare two members", () =>
    Effect.gen(function* () {
      const { cluster, declare, stopped, terminate } = yield* make({ declared: firstNodeIds(3) })
      // A cluster that is meant to have two members would not wait. But this answer may be incomplete.
      yield* cluster.kill("n3")
      yield* declare(firstNodeIds(2))
      yield* terminate("n2")
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(stopped, [])
    })
  )

  it.effect.each([
    // Two voters can never spare one, so waiting would not help.
    { size: 2, declaredCount: 2 },
    // If nobody is declared, the whole cluster is being stopped.
    { size: 3, declaredCount: 0 }
  ])("does not wait if $declaredCount members are declared", ({ declaredCount, size }) =>
    Effect.gen(function* () {
      const { cluster, declare, stopped, terminate } = yield* make({ size, declared: firstNodeIds(size) })
      yield* declare(firstNodeIds(declaredCount))
      for (const id of firstNodeIds(size).toReversed()) {
        yield* terminate(id)
        yield* cluster.advance("10 millis")
      }
      assert.lengthOf(stopped, size)
    })
  )
})

describe("nodes that are asked to stop together", () => {
  it.effect("leave a majority running, although their announcements cross on the network", () =>
    Effect.gen(function* () {
      const { cluster, stopped, startWriter, terminate } = yield* make({ size: 5 })
      yield* cluster.setLinks({ requestDelay: [5, 20] })
      const writes = yield* startWriter("n5")

      // Four of the five are asked to stop, but the cluster can spare only two.
      for (const id of firstNodeIds(4)) yield* terminate(id, { closeMillis: 200 })
      yield* cluster.advance("10 seconds")
      assert.lengthOf(stopped, 2)

      // When those two are back, the other two stop.
      for (const id of stopped.slice()) yield* cluster.start(id)
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(stopped.toSorted(), firstNodeIds(4))
      assert.strictEqual(writes.failed, 0)
    })
  )

  it.effect("leave a majority running if the second has just answered the first that it is staying", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      yield* cluster.setLinks({ requestDelay: [10, 10] })
      yield* cluster.setLinks({ requestDelay: [100, 100] }, { from: "n1", to: "n3" })

      // At 10 ms, n2 answers n3 that it is staying, so n3 will count on it. At 11 ms, n2 is asked to stop
      // too. Its question reaches n3 while that is still waiting for the slow answer of n1. n2 must not count
      // on n3 in turn, or both would stop.
      yield* terminate("n3", { closeMillis: 500 })
      yield* cluster.advance("11 millis")
      yield* terminate("n2", { closeMillis: 500 })
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(stopped, ["n3"])
    })
  )

  it.effect("all stop if they are the whole cluster", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      for (const id of firstNodeIds(3)) yield* terminate(id, { closeMillis: 100 })
      yield* cluster.advance("1 second")
      assert.lengthOf(stopped, 3)
    })
  )

  it.effect("all stop if every other voter is down", () =>
    Effect.gen(function* () {
      const { cluster, stopped, terminate } = yield* make()
      yield* cluster.kill("n3")
      yield* terminate("n2", { closeMillis: 100 })
      yield* cluster.advance("5 seconds")
      yield* terminate("n1", { closeMillis: 100 })
      yield* cluster.advance("3 seconds")
      assert.lengthOf(stopped, 2)
    })
  )
})

it.effect("`okToStop` tells whether a node could stop, and does not announce a stop", () =>
  Effect.gen(function* () {
    const { autopilot, cluster } = yield* make()
    const ask = (id: string) => cluster.drive(autopilot(id).okToStop)

    // If asking announced a stop, the second node could no longer count on the first.
    for (const id of firstNodeIds(3)) assert.isTrue((yield* ask(id)).isOk)

    yield* cluster.kill("n3")
    assert.deepStrictEqual(yield* ask("n2"), {
      isOk: false,
      reason: "the other voters would not form a majority without it; n3 is not connected"
    })
  })
)
