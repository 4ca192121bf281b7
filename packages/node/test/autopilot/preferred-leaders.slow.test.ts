/** A list of preferred leaders on nodes with the autopilot, in virtual time. */
import { makeRng } from "@effect-raft/testing/internal/Rng"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import { virtually } from "../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as Piloted from "../support/Piloted.ts"

const { first } = Piloted

it.effect("a list that names a node twice is refused", () =>
  Effect.map(Effect.flip(Piloted.make({ preferredLeader: ["n2", "n1", "n2"] })), ({ message }) =>
    assert.match(message, /preferredLeader.*n2 is listed twice/)
  )
)

it.effect("a node logs its list, and marks a name that is not a member", () =>
  Effect.gen(function* () {
    const lines: Array<unknown> = []
    const logging = Logger.layer([Logger.make(({ message }) => lines.push(message))])
    yield* Effect.provide(Piloted.make({ preferredLeader: ["n2", "n9", "n3"] }), logging)
    assert.include(lines.join(), "best first: n2, n9 (not a member), n3")
  })
)

it.effect("a leader that is about to stop chooses the next in the list, and does not lead again", () =>
  Effect.gen(function* () {
    const { autopilot, cluster } = yield* Piloted.make({
      preferredLeader: ["n2", "n9", "n3"],
      maxStopDelay: "1 minute"
    })
    yield* cluster.advance("5 seconds")
    yield* cluster.drive(autopilot("n2").prepareStop())
    assert.strictEqual(yield* cluster.awaitLeader(), "n3")
    yield* cluster.advance("10 seconds")
    assert.strictEqual(yield* cluster.awaitLeader(), "n3")
  })
)

it.effect("a leader that is no longer declared chooses the best declared voter", () =>
  Effect.gen(function* () {
    const { atLeader, cluster, declare } = yield* Piloted.make({
      size: 5,
      declared: first(5),
      preferredLeader: ["n5", "n4", "n3"]
    })
    yield* cluster.advance("5 seconds")
    const before = yield* atLeader((node) => node.status)
    yield* Effect.andThen(declare(first(3)), cluster.advance("20 seconds"))
    const after = yield* atLeader((node) => node.status)
    assert.deepStrictEqual([before.nodeId, after.nodeId, after.term - before.term], ["n5", "n3", 1])
  })
)

const runFaults = Effect.fnUntraced(function* (seed: string) {
  const rng = makeRng(seed)
  const size = rng.oneOf([3, 5])
  const shuffle = () =>
    first(size).reduce<ReadonlyArray<string>>(
      (ids, id) => ids.toSpliced(rng.within([0, ids.length]), 0, id),
      []
    )
  const preferredLeader = shuffle().slice(1)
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

  const pause = Effect.suspend(() => cluster.advance(rng.within([1, rng.oneOf([300, 4000])])))
  const drain = (id: string) => Effect.andThen(cluster.drive(autopilot(id).prepareStop()), cluster.stop(id))
  const restart = Effect.fnUntraced(function* (
    ids: ReadonlyArray<string>,
    end: (id: string) => Effect.Effect<void, unknown>
  ) {
    for (const id of ids) yield* Effect.andThen(end(id), pause)
    for (const id of ids) yield* Effect.andThen(cluster.start(id), pause)
  })
  const faults = [
    () => restart(shuffle().slice(0, rng.within([1, 2])), cluster.kill),
    () => restart(shuffle().slice(0, 1), cluster.stop),
    () => Effect.forEach(shuffle(), (id) => restart([id], drain)),
    Effect.fnUntraced(function* () {
      const [one, ...others] = shuffle()
      yield* cluster.heal
      for (const other of others.slice(0, rng.within([1, size - 2]))) {
        yield* cluster.cut({ from: one!, to: other })
        yield* cluster.cut({ from: other, to: one! })
      }
      yield* pause
    })
  ]
  for (let left = rng.within([3, 8]); left > 0; left--) yield* rng.oneOf(faults)()
  const gone = shuffle().slice(0, rng.within([0, (size - 1) / 2]))
  for (const id of gone) yield* rng.oneOf([cluster.kill, drain])(id)
  yield* cluster.heal
  yield* Fiber.interrupt(writer)

  const best = preferredLeader.find((id) => !gone.includes(id))!
  yield* cluster.advance("2 seconds")
  // The longest backoff is 160 seconds.
  yield* cluster.awaitLeader({ among: [best], within: "3 minutes" })
  const { term } = yield* atLeader((node) => node.status)
  yield* cluster.advance("10 minutes")
  assert.include(yield* atLeader((node) => node.status), { nodeId: best, term })
})

// `TEST_SCALE=50` runs 200 seeds.
it.effect.each(Array.from({ length: scaled(4) }, (_, at) => String(at + 1)))(
  "after crashes, partial partitions and rollouts, the best voter that is up leads for ten minutes (seed %s)",
  (seed) => virtually(seed, runFaults(seed))
)
