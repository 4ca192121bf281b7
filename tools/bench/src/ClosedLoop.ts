/**
 * Generates a closed-loop load: a fixed number of clients, each of which sends its next operation as soon as
 * the previous one is answered. It measures throughput, latency, and the longest time without a success. The
 * load generator (`load/LoadGenerator.ts`) and the comparison with PostgreSQL use it.
 *
 * A load has a warm-up, which is not counted, and then the measured period. A failed operation does not end
 * the load: it is counted, and its client continues after a short pause, as a real client would. That is how
 * a failover can be measured.
 */
import * as Effect from "effect/Effect"
import * as NodePerfHooks from "node:perf_hooks"

export interface Load<A, E, R> {
  readonly clients: number
  /** The length of the measured period. */
  readonly seconds: number
  /** How long the load runs before the measured period, so that code is compiled and caches are warm. */
  readonly warmUpSeconds: number
  /**
   * If set, an extra operation starts at this interval, whether or not the earlier ones have been answered.
   * In a failover all clients may be stuck on the old leader, and these operations then show when the cluster
   * works again.
   */
  readonly paceMillis?: number
  /** Does one operation. Clients are numbered from 0, and the extra operations get the number `clients`. */
  readonly operation: (client: number) => Effect.Effect<A, E, R>
  /**
   * Returns what is wrong with an answer, or `undefined` if it is right. A wrong answer is a bug in the
   * measured system, so it ends the load with a defect. This is a callback because wrapping each operation in
   * another Effect would cost as much as a third of a fast operation.
   */
  readonly validateAnswer?: (answer: A) => string | undefined
  /** Called once, just before the first operation that is sent after the warm-up. */
  readonly onBegin?: () => void
}

/** What happened in the measured period. */
export interface LoadResult {
  readonly seconds: number
  /** The number of successful operations whose answer arrived in the period. */
  readonly operations: number
  /** The number of operations that were sent in the period and failed. */
  readonly failed: number
  /** The latencies of the successful operations, in nanoseconds. */
  readonly latencies: NodePerfHooks.RecordableHistogram
  /** The longest time in which no operation succeeded. */
  readonly longestGapMillis: number
}

/** How long a client pauses after a failed operation. */
const backoffMillis = 5

const nanosPerMilli = 1_000_000

/**
 * Runs the load. After the measured period, it waits for the outcome of each client's last operation, and
 * interrupts the extra operations that are still running.
 */
export const run = <A, E, R>(load: Load<A, E, R>): Effect.Effect<LoadResult, never, R> =>
  Effect.scoped(
    Effect.gen(function* () {
      const latencies = NodePerfHooks.createHistogram()
      // The measured period, by the clock of `performance.now()`.
      const beginMillis = performance.now() + load.warmUpSeconds * 1000
      const endMillis = beginMillis + load.seconds * 1000
      let hasBegun = false
      let failed = 0
      /**
       * When the current gap started: at the latest success, or else at the end of the warm-up. Until then it
       * is infinite, so that no gap in the warm-up can become the longest.
       */
      let gapStartMillis = Number.POSITIVE_INFINITY
      let longestGapMillis = 0

      const beginMeasuring = (): void => {
        hasBegun = true
        gapStartMillis = performance.now()
        load.onBegin?.()
      }

      const recordSuccess = (sentMillis: number, answeredMillis: number): void => {
        if (answeredMillis > endMillis) return
        longestGapMillis = Math.max(longestGapMillis, answeredMillis - gapStartMillis)
        if (hasBegun) gapStartMillis = answeredMillis
        // An operation counts even if it was sent during the warm-up. Leaving those out would take a larger
        // share of its operations from a slow system than from a fast one.
        if (answeredMillis >= beginMillis) {
          // The histogram accepts only positive integers.
          latencies.record(Math.max(1, Math.round((answeredMillis - sentMillis) * nanosPerMilli)))
        }
      }

      /**
       * Runs one client, either for a single operation or until the end of the measured period. The loop is
       * made of callbacks that are created once, because its own CPU time is part of what is measured.
       */
      const runClient = (client: number, mode: "once" | "loop"): Effect.Effect<void, never, R> => {
        /** When this client sent its latest operation. */
        let sentMillis = 0
        const sendNow: Effect.Effect<void, never, R> = Effect.suspend(() => send(performance.now()))
        const send = (nowMillis: number): Effect.Effect<void, never, R> => {
          if (nowMillis >= endMillis) return Effect.void
          if (!hasBegun && nowMillis >= beginMillis) beginMeasuring()
          sentMillis = nowMillis
          return Effect.matchEffect(load.operation(client), outcomeHandlers)
        }
        const outcomeHandlers = {
          onSuccess: (answer: A): Effect.Effect<void, never, R> => {
            const problem = load.validateAnswer?.(answer)
            if (problem !== undefined) return Effect.die(new Error(problem))
            // One reading of the clock serves as the end of this operation and the start of the next.
            const nowMillis = performance.now()
            recordSuccess(sentMillis, nowMillis)
            return mode === "loop" ? send(nowMillis) : Effect.void
          },
          onFailure: (): Effect.Effect<void, never, R> => {
            if (sentMillis >= beginMillis) failed += 1
            return mode === "loop" ? Effect.delay(sendNow, backoffMillis) : Effect.void
          }
        }
        return sendNow
      }

      const clients = Array.from({ length: load.clients }, (_, client) => runClient(client, "loop"))
      // Extra operations can overlap, so each needs a client of its own, with its own `sentMillis`.
      const extraOperation = Effect.suspend(() => runClient(load.clients, "once"))
      // This never ends by itself, so the race below ends when the clients are done.
      const startExtraOperations =
        load.paceMillis === undefined
          ? Effect.never
          : Effect.forever(Effect.andThen(Effect.forkScoped(extraOperation), Effect.sleep(load.paceMillis)))
      yield* Effect.raceFirst(
        Effect.all(clients, { concurrency: "unbounded", discard: true }),
        startExtraOperations
      )

      // The time from the last success to the end is a gap too, and the longest if the system never
      // recovered.
      longestGapMillis = Math.max(longestGapMillis, endMillis - gapStartMillis)
      return { seconds: load.seconds, operations: latencies.count, failed, latencies, longestGapMillis }
    })
  )

/** Converts the result of a load into the figures of a `Measurement`. */
export const figuresOf = ({ failed, latencies, longestGapMillis, operations, seconds }: LoadResult) => ({
  perSecond: operations / seconds,
  p50Millis: millisAt(latencies, 50),
  p99Millis: millisAt(latencies, 99),
  p999Millis: millisAt(latencies, 99.9),
  longestGapMillis,
  failed
})

/**
 * The latency at a percentile. If nothing succeeded, it returns a huge number in place of infinity, because a
 * figure must be finite to be written as JSON.
 */
const millisAt = (latencies: NodePerfHooks.RecordableHistogram, percentile: number): number =>
  latencies.count === 0 ? Number.MAX_SAFE_INTEGER : latencies.percentile(percentile) / nanosPerMilli
