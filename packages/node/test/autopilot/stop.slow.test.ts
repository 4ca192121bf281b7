/** A node that the majority needs delays its stop. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Piloted from "../support/Piloted.ts"

const { first } = Piloted

const make = Effect.fnUntraced(function* (options: Parameters<typeof Piloted.make>[0] = {}) {
  const piloted = yield* Piloted.make({ maxStopDelay: "1 minute", ...options })
  const { autopilot, cluster } = piloted
  yield* cluster.advance("1 second")
  /** The nodes that have decided to go, in order. */
  const gone: Array<string> = []
  /** As `NodeRaft.launch` does at a signal. Closing the node takes `closeMillis`. */
  const terminate = (nodeId: string, closeMillis = 0) =>
    autopilot(nodeId)
      .prepareStop()
      .pipe(
        Effect.andThen(Effect.sync(() => gone.push(nodeId))),
        Effect.andThen(Effect.sleep(closeMillis)),
        Effect.andThen(cluster.stop(nodeId)),
        Effect.forkScoped({ startImmediately: true })
      )
  return { ...piloted, gone, terminate }
})

describe("a node that is asked to stop", () => {
  it.effect("goes at once if all others are well, and a leader transfers leadership first", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      yield* Effect.andThen(terminate("n1", 1_000), cluster.advance("1 milli"))
      assert.deepStrictEqual(gone, ["n1"])
      assert.strictEqual(yield* cluster.awaitLeader(), "n2")
    })
  )

  it.effect.each(["n1", "n2"])("stays while another is down, and goes when that has caught up: %s", (id) =>
    Effect.gen(function* () {
      const { activityOf, autopilot, cluster, gone, startWriter, terminate } = yield* make()
      const other = id === "n1" ? "n2" : "n1"
      yield* cluster.kill("n3")
      const writes = yield* startWriter(other)
      yield* Effect.andThen(terminate(id), cluster.advance("30 seconds"))
      assert.deepStrictEqual(gone, [])
      assert.strictEqual(yield* cluster.awaitLeader(), other)
      assert.include(yield* activityOf(id), "n3 is not connected")
      assert.isTrue((yield* autopilot(id).status).isStopping)
      yield* Effect.andThen(cluster.start("n3"), cluster.advance("2 seconds"))
      assert.deepStrictEqual([gone, writes.failed], [[id], 0])
      assert.isAbove(writes.succeeded, 300)
    })
  )

  it.effect.each([
    { title: "goes with all other voters", stopped: first(3), down: [], expected: first(3) },
    { title: "stays while a voter is down", stopped: ["n2"], down: ["n3"], expected: [] }
  ])("beside a learner that keeps running, $title", ({ down, expected, stopped }) =>
    Effect.gen(function* () {
      const { atLeader, cluster, gone, terminate } = yield* make({ spares: 1 })
      yield* atLeader((node) =>
        node.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      )
      yield* cluster.advance("1 second")
      for (const id of down) yield* cluster.kill(id)
      for (const id of stopped) yield* terminate(id)
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(gone.toSorted(), expected)
    })
  )

  it.effect("goes when its delay is over", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make({ maxStopDelay: "10 seconds" })
      yield* cluster.kill("n3")
      yield* Effect.andThen(terminate("n2"), cluster.advance(9_999))
      assert.deepStrictEqual(gone, [])
      yield* cluster.advance(1)
      assert.deepStrictEqual(gone, ["n2"])
    })
  )

  it.effect("stays while the others reach the leader, but cannot reach each other", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      yield* Effect.andThen(cluster.cut({ from: "n2", to: "n3" }), cluster.cut({ from: "n3", to: "n2" }))
      // As with a stale DNS record: after its restart, n3 has never reached n2.
      yield* Effect.andThen(cluster.restart("n3"), cluster.advance("2 seconds"))
      yield* Effect.andThen(terminate("n1"), cluster.advance("10 seconds"))
      assert.deepStrictEqual(gone, [])
      assert.strictEqual((yield* cluster.node("n1").status).role, "Leader")
      yield* Effect.andThen(cluster.heal, cluster.advance("2 seconds"))
      assert.deepStrictEqual(gone, ["n1"])
    })
  )

  it.effect("stays during a rebuild, although there are only two voters then", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, gone, terminate } = yield* make()
      yield* cluster.kill("n3")
      yield* atLeader((node) => node.changeMembership({ _tag: "Demote", nodeId: "n3", autoPromote: true }))
      yield* Effect.andThen(terminate("n2"), cluster.advance("10 seconds"))
      assert.deepStrictEqual(gone, [])
      yield* Effect.andThen(cluster.start("n3"), cluster.advance("3 seconds"))
      assert.deepStrictEqual(gone, ["n2"])
    })
  )

  it.effect("is removed first if it is no longer declared, so that a further node can stop at once", () =>
    Effect.gen(function* () {
      const { autopilot, cluster, declare, gone, members, terminate } = yield* make({
        size: 5,
        declared: first(5)
      })
      yield* declare(first(3))
      yield* Effect.andThen(terminate("n5"), terminate("n4"))
      yield* cluster.until("both are gone", () => gone.length === 2, { within: "2 seconds" })
      assert.strictEqual(yield* members, "n1 n2 n3")
      assert.isTrue((yield* cluster.drive(autopilot("n2").okToStop)).isOk)
    })
  )

  it.effect.each(["n1", "n3"])(
    "is removed while it drains, but no other member that the answer leaves out: %s",
    (id) =>
      Effect.gen(function* () {
        const { autopilot, cluster, declare, members } = yield* make({ size: 5, declared: first(5) })
        yield* declare(["n2"])
        yield* Effect.forkScoped(autopilot(id).prepareStop(Effect.never))
        yield* cluster.advance("4 seconds")
        assert.strictEqual(
          yield* members,
          first(5)
            .filter((other) => other !== id)
            .join(" ")
        )
      })
  )

  it.effect("no longer counts as stopping after its restart", () =>
    Effect.gen(function* () {
      const { cluster, declare, members, terminate } = yield* make({ declared: first(3) })
      yield* Effect.andThen(terminate("n3"), cluster.advance(100))
      yield* Effect.andThen(cluster.start("n3"), cluster.advance("1 second"))
      yield* Effect.andThen(declare(first(2)), cluster.advance("3 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3")
    })
  )

  it.effect("stays for the majority although one answer names only two members", () =>
    Effect.gen(function* () {
      const { cluster, declare, gone, terminate } = yield* make({ declared: first(3) })
      yield* Effect.andThen(cluster.kill("n3"), declare(first(2)))
      yield* Effect.andThen(terminate("n2"), cluster.advance("3 seconds"))
      assert.deepStrictEqual(gone, [])
    })
  )

  it.effect("does not wait without a leader", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      yield* Effect.andThen(cluster.kill("n1"), cluster.kill("n3"))
      yield* Effect.andThen(terminate("n2"), cluster.advance("3 seconds"))
      assert.deepStrictEqual(gone, ["n2"])
    })
  )

  it.effect.each([
    { size: 2, count: 2 },
    { size: 3, count: 0 }
  ])("does not wait if $count members are declared", ({ count, size }) =>
    Effect.gen(function* () {
      const { cluster, declare, gone, terminate } = yield* make({ size, declared: first(size) })
      yield* declare(first(count))
      for (const id of first(size).toReversed()) yield* Effect.andThen(terminate(id), cluster.advance(10))
      assert.lengthOf(gone, size)
    })
  )
})

describe("nodes that are asked to stop together", () => {
  it.effect("leave a majority, although their notices cross", () =>
    Effect.gen(function* () {
      const { cluster, gone, startWriter, terminate } = yield* make({ size: 5 })
      yield* cluster.setLinks({ requestDelay: [5, 20] })
      const writes = yield* startWriter("n5")
      for (const id of first(4)) yield* terminate(id, 200)
      yield* cluster.advance("10 seconds")
      assert.lengthOf(gone, 2)
      for (const id of gone.slice()) yield* cluster.start(id)
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual([gone.toSorted(), writes.failed], [first(4), 0])
    })
  )

  it.effect("leave a majority if one has just answered the other", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      yield* cluster.setLinks({ requestDelay: [10, 10] })
      // At 10 ms n2 answers n3, which will count on it. Its own question reaches n3 before that answer has
      // been judged.
      yield* cluster.setLinks({ requestDelay: [100, 100] }, { from: "n1", to: "n3" })
      yield* Effect.andThen(terminate("n3", 500), cluster.advance(11))
      yield* Effect.andThen(terminate("n2", 500), cluster.advance("5 seconds"))
      assert.deepStrictEqual(gone, ["n3"])
    })
  )

  it.effect("all go if they are all", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      for (const id of first(3)) yield* terminate(id, 100)
      yield* cluster.advance("1 second")
      assert.lengthOf(gone, 3)
    })
  )

  it.effect("all go if they are all that are left", () =>
    Effect.gen(function* () {
      const { cluster, gone, terminate } = yield* make()
      yield* cluster.kill("n3")
      yield* Effect.andThen(terminate("n2", 100), cluster.advance("5 seconds"))
      yield* Effect.andThen(terminate("n1", 100), cluster.advance("3 seconds"))
      assert.lengthOf(gone, 2)
    })
  )
})

it.effect("a script is told whether a node can stop, which announces nothing", () =>
  Effect.gen(function* () {
    const { autopilot, cluster } = yield* make()
    const ask = (id: string) => cluster.drive(autopilot(id).okToStop)
    for (const id of first(3)) assert.isTrue((yield* ask(id)).isOk)
    yield* cluster.kill("n3")
    assert.deepStrictEqual(yield* ask("n2"), {
      isOk: false,
      reason: "the other voters would not form a majority without it; n3 is not connected"
    })
  })
)
