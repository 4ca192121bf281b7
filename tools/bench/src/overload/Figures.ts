/**
 * Computes the figures of the overload benchmark from the results of single calls (see `Callers.ts`).
 *
 * The _goodput_ of a load is the number of calls per second that were answered before their callers gave up.
 * The _capacity_ of a cluster is its goodput with patient callers only, who never overload it. A _spike_ is a
 * time in which impatient callers offer some multiple of the capacity. It is followed by a light load, under
 * which the cluster should recover.
 */
import * as Statistics from "../Statistics.ts"
import type { Result } from "./Callers.ts"

/** The multiples of the capacity that the spikes offer to each API. */
export const capacityMultiples = [0.5, 1, 2, 3]

/**
 * Answers in the first seconds of a load don't count towards its goodput or its latency. Until its queues are
 * full, even a server that is about to collapse answers in time.
 */
export const leadInSeconds = 2

/**
 * A call is _punctual_ if it begins at most this long after it was due. If many are not, the callers could
 * not keep up the intended rate.
 */
const maxLatenessMillis = 250

// A second is _normal_ if at least this share of the calls that are due in it are answered within this time.
const normalShare = 0.95
const normalLatencyMillis = 1000

const latencyOf = ({ dueMillis, endedMillis }: Result) => endedMillis - dueMillis

/**
 * Returns the calls that were answered after the lead-in and within the first `seconds`. They are selected by
 * the time of the answer, not of the call. The last calls of a spike are answered after it, and counting them
 * would credit the spike with work that the servers did later.
 */
const findCountedAnswers = (results: ReadonlyArray<Result>, seconds: number) =>
  results.filter(
    ({ endedMillis, outcome }) =>
      outcome === "answered" && endedMillis >= leadInSeconds * 1000 && endedMillis < seconds * 1000
  )

/** The answers per second of a load that has lasted for `seconds`. */
export const computeGoodput = (results: ReadonlyArray<Result>, seconds: number): number =>
  findCountedAnswers(results, seconds).length / (seconds - leadInSeconds)

/**
 * Returns the figures of the first `seconds` of a load, which are its spike.
 *
 * `goodputPercent` and `worstSecondPercent` are percentages of `capacity`. The other percentages are of the
 * calls that were due in the spike. The latencies are left out if no answer was counted.
 */
export const summarize = (results: ReadonlyArray<Result>, seconds: number, capacity: number) => {
  const calls = results.filter(({ dueMillis }) => dueMillis < seconds * 1000)
  const percentOf = (predicate: (result: Result) => boolean) =>
    (100 * calls.filter(predicate).length) / calls.length
  const latencies = findCountedAnswers(results, seconds).map(latencyOf)
  const answersPerSecond = countAnswers(results)
  const answersInSpike = Array.from({ length: seconds }, (_, second) => answersPerSecond[second] ?? 0)
  // The search for the worst second skips only the first second, not the whole lead-in.
  const answersInWorstSecond = Math.min(...answersInSpike.slice(1))
  return {
    goodputPercent: (100 * computeGoodput(results, seconds)) / capacity,
    worstSecondPercent: (100 * answersInWorstSecond) / capacity,
    ...(latencies.length > 0 && {
      p50Millis: Statistics.percentile(latencies, 50),
      p99Millis: Statistics.percentile(latencies, 99)
    }),
    refusedPercent: percentOf(({ outcome }) => outcome === "refused"),
    abandonedPercent: percentOf(({ outcome }) => outcome === "abandoned"),
    failedPercent: percentOf(({ outcome }) => outcome === "failed"),
    punctualPercent: percentOf(({ beganMillis, dueMillis }) => beganMillis - dueMillis <= maxLatenessMillis)
  }
}

/**
 * Returns the second of the load at which the cluster has recovered: the one that follows the last second
 * that is not normal, or 0 if all are normal. Only the calls of impatient callers count.
 */
export const findRecoverySecond = (results: ReadonlyArray<Result>): number => {
  const isAnsweredQuickly = (result: Result) =>
    result.outcome === "answered" && latencyOf(result) <= normalLatencyMillis
  const impatient = results.filter(({ isPatient }) => isPatient !== true)
  const callsBySecond = Map.groupBy(impatient, ({ dueMillis }) => Math.floor(dueMillis / 1000))
  let normalFrom = 0
  for (const [second, calls] of callsBySecond) {
    const isNormal = calls.filter(isAnsweredQuickly).length >= normalShare * calls.length
    if (!isNormal) normalFrom = Math.max(normalFrom, second + 1)
  }
  return normalFrom
}

/** Returns the number of answers in each second of the load, up to the last second that has one. */
export const countAnswers = (results: ReadonlyArray<Result>): ReadonlyArray<number> => {
  const counts: Array<number | undefined> = []
  for (const { endedMillis, outcome } of results) {
    const second = Math.floor(endedMillis / 1000)
    if (outcome === "answered") counts[second] = (counts[second] ?? 0) + 1
  }
  return Array.from(counts, (count) => count ?? 0)
}

/**
 * The three most frequent errors, with their counts. Messages that differ only in their numbers count as one.
 */
export const listErrors = (results: ReadonlyArray<Result>): ReadonlyArray<string> => {
  const messages = results.flatMap(({ message }) => message ?? [])
  const groups = Map.groupBy(messages, (message) => message.replaceAll(/\d+/g, ""))
  return Array.from(groups.values())
    .toSorted((a, b) => b.length - a.length)
    .slice(0, 3)
    .map((group) => `${group.length} × ${group[0]!.slice(0, 200)}`)
}
