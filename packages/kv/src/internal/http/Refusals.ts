/**
 * Decides whether a call fails permanently, from its failures at several endpoints.
 *
 * One refusal may come from a wrong endpoint, or from a node that allows other host names. It is final when all endpoints have refused,
 * or when the others could not be reached until the timeout, as after the recovery of one node.
 */
import { RequestFailed } from "@effect-raft/node/Endpoint"

/** Whether the node refuses the request itself, and would refuse it again. */
export const isRefusal = (failure: unknown): boolean =>
  failure instanceof RequestFailed && failure.kind === "Refused"

const isNotSent = (failure: unknown): boolean =>
  failure instanceof RequestFailed && failure.kind === "NotSent"

/** The failures of one call, which has so many `endpoints`. */
export const make = <E>(endpoints: number) => {
  type Failure = E | RequestFailed
  const refusing = new Set<number>()
  let refusal: Failure | undefined
  /** The last failure of each node that still accepts the request. A retry may succeed there. */
  const accepting = new Map<number, Failure>()
  const isByAll = (): boolean => refusing.size === endpoints
  return {
    add: (endpoint: number, failure: Failure): void => {
      accepting.delete(endpoint)
      if (isRefusal(failure)) {
        refusing.add(endpoint)
        refusal = failure
      } else if (!isNotSent(failure) && !refusing.has(endpoint)) accepting.set(endpoint, failure)
    },
    isByAll,
    /** The failure to report for a call whose last one is `failure`. */
    settle: (failure: Failure): Failure =>
      refusal === undefined || isByAll() || !(isRefusal(failure) || isNotSent(failure))
        ? failure
        : ([...accepting.values()].at(-1) ?? refusal)
  }
}
