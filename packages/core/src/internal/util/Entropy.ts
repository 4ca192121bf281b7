/**
 * Draws the random values that someone outside the process can see: the seeds of SQL's `random()`, the ids of
 * stores, snapshots and scheduled timers and jobs, and the backoff of jobs. Except in tests, they come from a
 * cryptographically secure generator.
 *
 * Effect's `Random` won't do for these. By default it is `Math.random()`, and whoever sees a few hundred of
 * its results can compute all later ones, including those that the application draws.
 */
import * as Context from "effect/Context"
import * as SecureRandom from "effect/crypto/SecureRandom"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"

/** 128 random bits, as 32 hexadecimal digits. */
export type Seed = string

export interface Entropy {
  readonly drawSeed: () => Seed
  /** At least 0, and less than 1. */
  readonly drawFraction: () => number
}

/**
 * Whether the values are drawn from Effect's `Random`, so that a test can be repeated from its seed. Only the
 * test kit and `layerMemory` set it. A replaced `Random` alone is not taken as a sign of a test, because an
 * application may replace it for other reasons.
 */
export const IsRepeatable = Context.Reference("@effect-raft/core/Entropy/IsRepeatable", {
  defaultValue: () => false
})

/** Every SQL command draws a seed, so secure random bits are fetched in bulk, this many bytes at a time. */
const poolBytes = 4096

/** The random words that were fetched last. Those from `nextIndex` on have not been used yet. */
let pool = new BigUint64Array(0)
let nextIndex = 0

const draw64Bits = (): bigint => {
  if (nextIndex === pool.length) {
    pool = new BigUint64Array(SecureRandom.randomBytesUnsafe(poolBytes).buffer as ArrayBuffer)
    nextIndex = 0
  }
  const bits = pool[nextIndex]!
  nextIndex += 1
  return bits
}

const secure: Entropy = {
  drawSeed: () => ((draw64Bits() << 64n) | draw64Bits()).toString(16).padStart(32, "0"),
  // A double holds 53 bits exactly, so the other 11 are dropped.
  drawFraction: () => Number(draw64Bits() >> 11n) / 2 ** 53
}

const fromRandom = (random: Random.Random): Entropy => {
  const drawFraction = () => random.nextDoubleUnsafe()
  const drawFourDigits = () =>
    Math.floor(drawFraction() * 2 ** 16)
      .toString(16)
      .padStart(4, "0")
  return { drawSeed: () => Array.from({ length: 8 }, drawFourDigits).join(""), drawFraction }
}

/**
 * The source of random values for the current fiber. A test that has not seeded `Random` gets secure values
 * too, because `Math.random()` would not make it repeatable either.
 */
export const current: Effect.Effect<Entropy> = Effect.zipWith(
  IsRepeatable,
  Random.Random,
  (isRepeatable, random) => {
    if (!isRepeatable) return secure
    const defaultRandom = Context.get(Context.empty(), Random.Random)
    return random === defaultRandom ? secure : fromRandom(random)
  }
)
