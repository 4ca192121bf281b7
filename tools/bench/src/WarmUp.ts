/**
 * Warms up the subjects of a benchmark (the systems that it compares): runs a load on them until their CPU
 * time per operation stops falling. V8 keeps optimizing for tens of thousands of operations, and a database
 * fills its caches. After a warm-up of a fixed length, the result would depend on how far each subject
 * happened to get on that day.
 *
 * The subjects take short turns, as they do in the measurement. Warming them up one after the other would not
 * work, because a Node process that has been idle for minutes is slow again.
 */
import * as Effect from "effect/Effect"
import { sumAll } from "effect/Number"
import type { Measurement } from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"

type Figures = Measurement["figures"]

/** The length of each subject's very first turn, which measures it before it is warm. */
const coldSeconds = 1
/** The length of each later turn. */
const turnSeconds = 3
/** Once each subject has run for this long, the warm-up ends even if one is still getting faster. */
const maxSeconds = 240

/**
 * How many operations the subjects must have done on average before the warm-up may end.
 *
 * The first load that a process runs also warms up the code that all loads share. That code gets faster so
 * slowly that `isSteady` cannot tell the gain from noise, so the first load needs a minimum. It is a count
 * and not a time, because V8 decides what to optimize by how often it has run.
 */
export const minOperations = { first: 100_000, later: 0 }

/** Whether a load is the first that the servers run, or a later one. */
export type Position = keyof typeof minOperations

/**
 * Whether a subject has stopped getting faster, given its CPU time per operation in each turn so far. That is
 * so if the median of the last third of the turns is at most 5 % below the median of the third before it.
 */
const isSteady = (cpuMicrosByTurn: ReadonlyArray<number>): boolean => {
  const third = Math.floor(cpuMicrosByTurn.length / 3)
  if (third === 0) return false
  const lastThird = cpuMicrosByTurn.slice(-third)
  const previousThird = cpuMicrosByTurn.slice(-2 * third, -third)
  return Statistics.median(lastThird) >= 0.95 * Statistics.median(previousThird)
}

/**
 * Runs the warm-up. Each subject is given as a function that runs the load for some seconds, and returns at
 * least the figures `perSecond` and `serverCpuMicrosPerOp`.
 *
 * Returns two figures for each subject: `coldCpuMicrosPerOp`, its CPU time per operation in the first second,
 * and `warmUpSeconds`, the total length of its turns.
 */
export const untilSteady = Effect.fnUntraced(function* <E, R>(
  position: Position,
  subjects: ReadonlyArray<(seconds: number) => Effect.Effect<Figures, E, R>>
): Effect.fn.Return<ReadonlyArray<Figures>, E, R> {
  const takeTurns = (seconds: number) => Effect.forEach(subjects, (measure) => measure(seconds))
  const coldFigures = yield* takeTurns(coldSeconds)

  // Because of noise, the subjects rarely all look steady in the same turn. So it is enough that each of them
  // has looked steady once.
  const progress = subjects.map(() => ({ cpuMicrosByTurn: new Array<number>(), hasBeenSteady: false }))
  let warmUpSeconds = coldSeconds
  let operationsPerSubject = 0
  while (progress.some(({ hasBeenSteady }) => !hasBeenSteady) && warmUpSeconds < maxSeconds) {
    const latestFigures = yield* takeTurns(turnSeconds)
    warmUpSeconds += turnSeconds
    const totalPerSecond = sumAll(latestFigures.map((figures) => figures["perSecond"]!))
    operationsPerSubject += (turnSeconds * totalPerSecond) / subjects.length
    const hasRunEnough = operationsPerSubject >= minOperations[position]
    for (const [index, subject] of progress.entries()) {
      subject.cpuMicrosByTurn.push(latestFigures[index]!["serverCpuMicrosPerOp"]!)
      if (hasRunEnough && isSteady(subject.cpuMicrosByTurn)) subject.hasBeenSteady = true
    }
  }
  return coldFigures.map((figures) => ({
    coldCpuMicrosPerOp: figures["serverCpuMicrosPerOp"]!,
    warmUpSeconds
  }))
})
