/**
 * Tests who leads when the users' storage engines under `OnDiskRaft` are slow. A leader whose engine is much
 * slower than another voter's should transfer its leadership. If all engines are slow, a transfer would not
 * help, and the leader should stay.
 *
 * Three real nodes run on virtual time, with fake engines (see `EngineCluster.ts`). n1 leads term 1, so the
 * final term shows how often the leader has changed.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as EngineCluster from "../../support/EngineCluster.ts"

interface Engines {
  /** How long each call of `apply` takes on n1, n2 and n3. */
  readonly applyMillis: readonly [number, number, number]
  /**
   * The first call is this much shorter on n2, and twice this much on n3. The batches of the nodes then end
   * at different times, so that the nodes take turns at being ahead.
   */
  readonly staggerMillis?: number
  /** Whether each call after the first takes only a random share of `applyMillis`. */
  readonly hasJitter?: boolean
  /** Only this many calls on each node are slow, and later ones take no time. By default, all are slow. */
  readonly slowCalls?: number
  /** How long the cluster is healthy before the first of these calls. */
  readonly healthyMillis?: number
}

/**
 * Proposes ten commands a second on n2 for 40 seconds. Returns how many of those 400 commands were answered,
 * and the final status of n2.
 */
const runWith = Effect.fnUntraced(function* (engines: Engines) {
  const {
    applyMillis,
    hasJitter = false,
    healthyMillis = 0,
    slowCalls = Infinity,
    staggerMillis = 0
  } = engines
  const cluster = yield* EngineCluster.make()
  yield* cluster.startAll
  yield* cluster.write("n1", 1)
  yield* EngineCluster.advance(healthyMillis)

  for (const [at, millis] of applyMillis.entries()) {
    // These are more than a node needs, because it has at most one call for each command.
    const randomShares = yield* Effect.replicateEffect(Random.next, 500).pipe(Random.withSeed(at))
    let calls = 0
    const nextCallMillis = () => {
      calls += 1
      if (calls > slowCalls) return 0
      if (calls === 1) return millis - at * staggerMillis
      return hasJitter ? millis * (randomShares.pop() ?? 1) : millis
    }
    cluster.engine(`n${at + 1}`).during = (call) =>
      call === "apply" ? Effect.sleep(nextCallMillis()) : Effect.void
  }

  let answered = 0
  const proposeAndCount = cluster.propose("n2", "x").pipe(
    Effect.map(() => {
      answered += 1
    }),
    Effect.ignore
  )
  // Each proposal has its own fiber, so that slow answers don't lower the rate.
  const keepProposing = Effect.forkChild(proposeAndCount).pipe(Effect.delay(100), Effect.forever)
  yield* Effect.forkChild(keepProposing)
  yield* EngineCluster.advance("40 seconds")
  return { answered, ...(yield* cluster.raft("n2").status) }
})

/** A call that takes this long does not end during a test. */
const hangsMillis = 1e9

it.effect.each([
  { leaderMillis: 1900, othersMillis: 0 },
  { leaderMillis: 1200, othersMillis: 0 },
  { leaderMillis: hangsMillis, othersMillis: 700 }
])(
  "a leader whose apply takes $leaderMillis ms transfers leadership once, to a voter that needs $othersMillis ms",
  ({ leaderMillis, othersMillis }) =>
    Effect.gen(function* () {
      const { answered, leader, term } = yield* runWith({
        applyMillis: [leaderMillis, othersMillis, othersMillis]
      })
      assert.notStrictEqual(leader, "n1")
      assert.strictEqual(term, 2)
      // Commands may fail until the transfer, but most of the 400 must be answered.
      assert.isAbove(answered, 250)
    })
)

// The limit for a stall is four election timeouts, or 2 s. The leader's lag exceeds that, but no single call
// does, and the two calls together last less than three times the limit.
it.effect.each([0, 20_000])(
  "a leader that was healthy for %i ms stays if only two of its calls are slow",
  (healthyMillis) =>
    Effect.gen(function* () {
      const { term } = yield* runWith({ applyMillis: [1900, 0, 0], slowCalls: 2, healthyMillis })
      assert.strictEqual(term, 1)
    })
)

it.effect.each([1100, 1900, 3000, 7000])("the leader stays if apply takes %i ms on every node", (millis) =>
  Effect.gen(function* () {
    const { term } = yield* runWith({ applyMillis: [millis, millis, millis], staggerMillis: millis / 3 })
    assert.strictEqual(term, 1)
  })
)

it.effect.each([1500, 1900])(
  "the leader stays if apply takes a random time of up to %i ms on every node",
  (millis) =>
    Effect.gen(function* () {
      const { term } = yield* runWith({ applyMillis: [millis, millis, millis], hasJitter: true })
      assert.strictEqual(term, 1)
    })
)
