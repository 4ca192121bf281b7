/**
 * The random values that someone outside the process can see: the seeds of SQL's `random()`, the ids of
 * stores, snapshots and scheduled items, and the backoff of jobs.
 *
 * Effect's `Random` won't do for these. By default it is `Math.random()`, and whoever sees a few hundred of
 * its results can compute all later ones, also those that the application draws.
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
 * Whether the values come from `Random`, so that a test repeats from its seed. Only the test kit and
 * `layerMemory` set it, because an application may replace `Random` for other reasons.
 */
export const IsRepeatable = Context.Reference("@effect-raft/core/Entropy/IsRepeatable", {
  defaultValue: () => false
})

/** Every SQL command draws a seed, so one call to `crypto` serves many. */
let pool = new BigUint64Array(0)
let used = 0

const draw64Bits = (): bigint => {
  if (used === pool.length) {
    pool = new BigUint64Array(SecureRandom.randomBytesUnsafe(4096).buffer as ArrayBuffer)
    used = 0
  }
  return pool[used++]!
}

const secret: Entropy = {
  drawSeed: () => ((draw64Bits() << 64n) | draw64Bits()).toString(16).padStart(32, "0"),
  drawFraction: () => Number(draw64Bits() >> 11n) / 2 ** 53
}

const fromRandom = (random: Random.Random): Entropy => {
  const drawFraction = () => random.nextDoubleUnsafe()
  const drawDigits = () =>
    Math.floor(drawFraction() * 2 ** 16)
      .toString(16)
      .padStart(4, "0")
  return { drawSeed: () => Array.from({ length: 8 }, drawDigits).join(""), drawFraction }
}

/** A test without a seed gains nothing from `Math.random()`, so it gets secret values too. */
export const current: Effect.Effect<Entropy> = Effect.zipWith(
  IsRepeatable,
  Random.Random,
  (isRepeatable, random) =>
    isRepeatable && random !== Context.get(Context.empty(), Random.Random) ? fromRandom(random) : secret
)
