/** Who leads when storage engines are slow, under ten writes a second. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as EngineCluster from "../../support/EngineCluster.ts"

/** Each `apply` of n1, n2 and n3 takes the given time. n1 leads at first. */
const runWith = Effect.fnUntraced(function* (
  applyMillis: ReadonlyArray<number>,
  shiftMillis = 0,
  hasJitter = false
) {
  const cluster = yield* EngineCluster.make()
  yield* Effect.andThen(cluster.startAll, cluster.write("n1", 1))
  for (const [at, millis] of applyMillis.entries()) {
    // The first call is shorter, so that the batches of the nodes end at different times.
    const first = [millis - at * shiftMillis]
    const random = yield* Effect.replicateEffect(Random.next, 500).pipe(Random.withSeed(at))
    cluster.engine(`n${at + 1}`).during = (call) =>
      call === "apply"
        ? Effect.sleep(first.pop() ?? (hasJitter ? millis * (random.pop() ?? 1) : millis))
        : Effect.void
  }
  let answered = 0
  yield* cluster.propose("n2", "x").pipe(
    Effect.map(() => answered++),
    Effect.ignore,
    Effect.forkChild,
    Effect.delay(100),
    Effect.forever,
    Effect.forkChild
  )
  yield* EngineCluster.advance("40 seconds")
  return { answered, ...(yield* cluster.raft("n2").status) }
})

it.effect.each([
  [1900, 0],
  [1200, 0],
  [1e9, 700]
])("a leader whose apply takes $0 ms transfers once to a voter that needs $1 ms", ([own, others]) =>
  Effect.map(runWith([own!, others!, others!]), ({ answered, leader, term }) => {
    assert.deepStrictEqual([leader === "n1", term], [false, 2])
    assert.isAbove(answered, 250)
  })
)

it.effect.each([1100, 1900, 3000, 7000])("nodes whose apply takes %i ms keep their leader", (millis) =>
  Effect.map(runWith([millis, millis, millis], millis / 3), ({ term }) => assert.strictEqual(term, 1))
)

it.effect.each([1500, 1900])("nodes whose apply takes up to %i ms at random keep their leader", (millis) =>
  Effect.map(runWith([millis, millis, millis], 0, true), ({ term }) => assert.strictEqual(term, 1))
)
