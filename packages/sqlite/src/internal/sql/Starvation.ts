/** Tells a query that is too expensive from one that has run out of time because the host was busy with other work. */
import { Overloaded } from "@effect-raft/core/RaftError"

/**
 * On one core that the event loop keeps busy, the child gets a little less than half of the time. An endless query must be called
 * too expensive there too, or its callers would repeat it for ever. So the threshold is well below a half.
 */
const minCpuShare = 0.25

export const isStarved = (cpuMillis: number, elapsedMillis: number): boolean =>
  cpuMillis < minCpuShare * elapsedMillis

export const bound = "slowQueryCpuShare"

/** It is retryable, because the query may well be answered later, or by another node. */
export const toError = (timeoutMillis: number): Overloaded => new Overloaded({ bound, limit: timeoutMillis })
