/**
 * Decides why a query has run out of time. If it had the CPU for a good part of that time, the query itself
 * is too expensive, and a retry would be useless. If the host was busy with other work, the query was
 * _starved_, and fails with an error that may be retried. A query that has mostly waited for the disk counts
 * as starved too. The node applies the same test to other slow work, so that it does not blame that work when
 * the real cause is a lack of CPU time.
 */
import { Overloaded } from "../../../RaftError.ts"

/**
 * Work is starved if it had the CPU for less than this share of the elapsed time.
 *
 * The share must be well below a half. On a host with one core, which the event loop keeps busy, the child
 * process that runs slow queries gets a little less than half of the time. An endless query must count as too
 * expensive there too, or its callers would retry it forever.
 */
const minCpuShare = 0.25

export const isStarved = (cpuMillis: number, elapsedMillis: number): boolean =>
  cpuMillis < minCpuShare * elapsedMillis

// oxlint-disable-next-line no-restricted-globals -- CPU time decides only after a step has taken too long on the real clock
const globals = globalThis as {
  readonly process?: { readonly threadCpuUsage?: () => { readonly user: number; readonly system: number } }
}

/** The CPU time that this thread has used; `undefined` if the runtime does not report it, as in a browser. */
export const readCpuMillis = (): number | undefined => {
  const usage = globals.process?.threadCpuUsage?.()
  if (usage === undefined) return undefined
  const totalMicros = usage.system + usage.user
  return totalMicros / 1000
}

/**
 * The error for a query that was starved until its timeout. It is retryable, because the query may well be
 * answered later, or by another node.
 */
export const toError = (timeoutMillis: number): Overloaded =>
  new Overloaded({ kind: "Starved", bound: "slowQueryCpuShare", limit: timeoutMillis })
