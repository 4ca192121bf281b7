/**
 * Tells a query that is too expensive from one that has run out of time because the host was busy with other
 * work.
 */
import { Overloaded } from "../../../RaftError.ts"

/**
 * On one core that the event loop keeps busy, the child process of slow queries gets a little less than half
 * of the time. An endless query must be called too expensive there too, or its callers would repeat it
 * forever. So the threshold is well below a half.
 */
const minCpuShare = 0.25

export const isStarved = (cpuMillis: number, elapsedMillis: number): boolean =>
  cpuMillis < minCpuShare * elapsedMillis

// oxlint-disable-next-line no-restricted-globals -- CPU time decides only after a step has taken too long on the real clock
const globals = globalThis as {
  readonly process?: { readonly threadCpuUsage?: () => { readonly user: number; readonly system: number } }
}

/** The CPU time that this thread has used; `undefined` in a browser. */
export const readCpuMillis = (): number | undefined => {
  const usage = globals.process?.threadCpuUsage?.()
  return usage && (usage.system + usage.user) / 1000
}

/** It is retryable, because the query may well be answered later, or by another node. */
export const toError = (timeoutMillis: number): Overloaded =>
  new Overloaded({ kind: "Starved", bound: "slowQueryCpuShare", limit: timeoutMillis })
