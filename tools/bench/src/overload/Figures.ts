/** What the results of a load amount to. */
import * as Statistics from "../Statistics.ts"
import type { Result } from "./Callers.ts"

/** The multiples of its capacity that each door is offered. */
export const loads = [0.5, 1, 2, 3]

/**
 * The first seconds of a load are not counted: until its queues are full, even a server that collapses
 * answers in time.
 */
export const leadInSeconds = 2

/** A call that begins later than this was not offered at the intended rate. */
const maxLatenessMillis = 250

/** In a normal second, this share of the new calls is answered within this time. */
const [normalShare, normalMillis] = [0.95, 1000]

const latencyOf = ({ dueMillis, endedMillis }: Result) => endedMillis - dueMillis

/**
 * By the time of the answer, because the calls of the last seconds are answered with the capacity after the
 * load.
 */
const findCountedAnswers = (results: ReadonlyArray<Result>, seconds: number) =>
  results.filter(
    ({ endedMillis, outcome }) =>
      outcome === "answered" && endedMillis >= leadInSeconds * 1000 && endedMillis < seconds * 1000
  )

/** The answers per second of a load that has lasted for `seconds`. */
export const computeGoodput = (results: ReadonlyArray<Result>, seconds: number): number =>
  findCountedAnswers(results, seconds).length / (seconds - leadInSeconds)

/** The figures of the first `seconds` of a load. There is no latency if nothing was answered. */
export const summarize = (results: ReadonlyArray<Result>, seconds: number, capacity: number) => {
  const calls = results.filter(({ dueMillis }) => dueMillis < seconds * 1000)
  const percentOf = (predicate: (result: Result) => boolean) =>
    (100 * calls.filter(predicate).length) / calls.length
  const latencies = findCountedAnswers(results, seconds).map(latencyOf)
  const perSecond = countAnswers(results)
  const counted = Array.from({ length: seconds }, (_, second) => perSecond[second] ?? 0).slice(1)
  return {
    goodputPercent: (100 * computeGoodput(results, seconds)) / capacity,
    worstSecondPercent: (100 * Math.min(...counted)) / capacity,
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

/** The second of the load from which on all are normal. */
export const findNormalSecond = (results: ReadonlyArray<Result>): number => {
  const isNormal = (result: Result) => result.outcome === "answered" && latencyOf(result) <= normalMillis
  const impatient = results.filter(({ isPatient }) => isPatient !== true)
  const seconds = Map.groupBy(impatient, ({ dueMillis }) => Math.floor(dueMillis / 1000))
  const ends = Array.from(seconds, ([second, calls]) =>
    calls.filter(isNormal).length < normalShare * calls.length ? second + 1 : 0
  )
  return Math.max(0, ...ends)
}

/** The number of answers in each second. */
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
  return Array.from(Map.groupBy(messages, (message) => message.replaceAll(/\d+/g, "")).values())
    .toSorted((a, b) => b.length - a.length)
    .slice(0, 3)
    .map((same) => `${same.length} × ${same[0]!.slice(0, 200)}`)
}
