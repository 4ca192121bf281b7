/**
 * Runs a load on its subjects until it stops getting cheaper. V8 keeps optimizing for tens of thousands of
 * operations, and a database fills its caches, so a fixed warm-up measures how far each side has come on that
 * day.
 *
 * The subjects take short turns, as in the measurement. A Node process that has been idle for minutes is cold
 * again.
 */
import * as Effect from "effect/Effect"
import { sumAll } from "effect/Number"
import type { Measurement } from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"

type Figures = Measurement["figures"]

const [coldSeconds, turnSeconds, maxSeconds] = [1, 3, 240]

/**
 * The first load of a process also warms up the code that all loads share, and its gains come too slowly to
 * tell them from noise. V8 decides by counts, so the minimum is a count, for the average subject.
 */
export const minOperations = { first: 100_000, later: 0 }

export type Position = keyof typeof minOperations

/** Whether the last third of the turns is at most 5 % cheaper than the third before it. */
const isSteady = (turns: ReadonlyArray<number>): boolean => {
  const third = Math.floor(turns.length / 3)
  if (third === 0) return false
  return Statistics.median(turns.slice(-third)) >= 0.95 * Statistics.median(turns.slice(-2 * third, -third))
}

/** Returns for each subject the CPU time of an operation in its first second, and how long it has run. */
export const untilSteady = Effect.fnUntraced(function* <E, R>(
  position: Position,
  subjects: ReadonlyArray<(seconds: number) => Effect.Effect<Figures, E, R>>
): Effect.fn.Return<ReadonlyArray<Figures>, E, R> {
  const takeTurns = (seconds: number) => Effect.forEach(subjects, (measure) => measure(seconds))
  const cold = yield* takeTurns(coldSeconds)
  const turns = subjects.map((): Array<number> => [])
  /** Noise keeps all subjects from looking steady in the same turn, so each has to be so only once. */
  const falling = new Set(turns)
  let [warmUpSeconds, operations] = [coldSeconds, 0]
  while (falling.size > 0 && warmUpSeconds < maxSeconds) {
    const latest = yield* takeTurns(turnSeconds)
    warmUpSeconds += turnSeconds
    operations += (turnSeconds * sumAll(latest.map((figures) => figures["perSecond"]!))) / subjects.length
    for (const [at, own] of turns.entries()) {
      own.push(latest[at]!["serverCpuMicrosPerOp"]!)
      if (operations >= minOperations[position] && isSteady(own)) falling.delete(own)
    }
  }
  return cold.map((figures) => ({ coldCpuMicrosPerOp: figures["serverCpuMicrosPerOp"]!, warmUpSeconds }))
})
