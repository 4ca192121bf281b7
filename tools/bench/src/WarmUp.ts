/**
 * Warms up the subjects of a benchmark (the systems that it compares): runs a load on them until their CPU
 * time per operation stops falling. V8 keeps optimizing for tens of thousands of operations, and a database
 * fills its caches. After a warm-up of a fixed length, the result would depend on how far each subject
 * happened to get on that day.
 *
 * The subjects take short turns, as they do in the measurement. Warming them up one after the other would not
 * work, because a Node process that has been idle for minutes is slow again. For the same reason, a subject
 * that is warm before the others still gets turns, though only very short ones.
 */
import * as Effect from "effect/Effect"
import type { Measurement } from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"

type Figures = Measurement["figures"]

/** The length of each subject's very first turn, which measures it before it is warm. */
const coldSeconds = 1
/** The length of each later turn. Only the first load has long ones, because it has far more to warm up. */
const turnSeconds = { first: 3, later: 2 }
/** The length of a turn for a subject that is already warm. */
const keepWarmSeconds = 0.25
/** Once a subject has run for this long, it counts as warm even if it is still getting faster. */
const maxSeconds = 240

/**
 * How many operations a subject must have done before it can count as warm.
 *
 * The first load that a process runs also warms up the code that all loads share. That code gets faster so
 * slowly that `isSteady` cannot tell the gain from noise, so the first load needs a minimum. It is a count
 * and not a time, because V8 decides what to optimize by how often it has run.
 */
export const minOperations = { first: 100_000, later: 0 }

/**
 * The share of `minOperations` that etcd needs. It is compiled ahead of time, so only its caches and its
 * clients have to warm up.
 */
export const etcdShare = 0.25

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

export interface Subject<E, R> {
  /** Runs the load for some seconds. Returns at least the figures `perSecond` and `serverCpuMicrosPerOp`. */
  readonly measure: (seconds: number) => Effect.Effect<Figures, E, R>
  /** The share of `minOperations` that this subject needs. Default: 1. */
  readonly warmUpShare?: number
}

/**
 * Runs the warm-up. Returns two figures for each subject: `coldCpuMicrosPerOp`, its CPU time per operation in
 * the first second, and `warmUpSeconds`, the total length of its turns until it was warm.
 */
export const untilSteady = Effect.fnUntraced(function* <E, R>(
  position: Position,
  subjects: ReadonlyArray<Subject<E, R>>
): Effect.fn.Return<ReadonlyArray<Figures>, E, R> {
  const coldFigures = yield* Effect.forEach(subjects, ({ measure }) => measure(coldSeconds))

  const progress = subjects.map(({ measure, warmUpShare = 1 }) => ({
    measure,
    missingOperations: warmUpShare * minOperations[position],
    cpuMicrosByTurn: new Array<number>(),
    seconds: coldSeconds,
    isWarm: false
  }))
  while (progress.some(({ isWarm }) => !isWarm)) {
    for (const subject of progress) {
      if (subject.isWarm) {
        yield* subject.measure(keepWarmSeconds)
        continue
      }
      const figures = yield* subject.measure(turnSeconds[position])
      subject.seconds += turnSeconds[position]
      subject.missingOperations -= turnSeconds[position] * figures["perSecond"]!
      subject.cpuMicrosByTurn.push(figures["serverCpuMicrosPerOp"]!)
      subject.isWarm =
        (subject.missingOperations <= 0 && isSteady(subject.cpuMicrosByTurn)) || subject.seconds >= maxSeconds
    }
  }
  return coldFigures.map((figures, index) => ({
    coldCpuMicrosPerOp: figures["serverCpuMicrosPerOp"]!,
    warmUpSeconds: progress[index]!.seconds
  }))
})
