/**
 * Keeps the autopilot from repeating a step too soon. A _backoff_ is a time during which `Reconciler.ts` does
 * not take one kind of step for one node. Backoffs are not replicated, so another leader does not know of
 * them.
 *
 * Two kinds of steps have a backoff:
 *
 * - A `rebuild` that has succeeded. Otherwise a node that loses its directory at every start would keep the
 *   membership changing. The backoff doubles with each further rebuild of that node.
 * - A `handOver`, whether it has succeeded or not, because writes have to wait during each attempt. This
 *   backoff does not grow.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import type * as Clock from "effect/Clock"
import type * as Steps from "./Steps.ts"

/** The length of a first backoff, and the most to which it can grow, in election timeouts. */
const firstBackoffTimeouts = 10
const maxBackoffTimeouts = 600

interface Backoff {
  readonly untilMillis: number
  readonly lengthMillis: number
}

export interface Backoffs {
  readonly isBackingOff: (step: Steps.Step) => boolean
  /** Starts a backoff, if this kind of step has one after this outcome. */
  readonly recordAttempt: (step: Steps.Step, outcome: "succeeded" | "failed") => void
}

export const make = (clock: Clock.Clock, electionTimeoutMillis: number): Backoffs => {
  /** The backoffs, by `backoffKey`. */
  const backoffs = new Map<string, Backoff>()

  const isBackingOff = (step: Steps.Step): boolean => {
    const nowMillis = Monotonic.millisOf(clock)
    const backoff = backoffs.get(backoffKey(step))
    return backoff !== undefined && nowMillis < backoff.untilMillis
  }

  const startBackoff = (step: Steps.Step): void => {
    const nowMillis = Monotonic.millisOf(clock)
    const maxMillis = maxBackoffTimeouts * electionTimeoutMillis
    // A backoff stays in the map after its end, so that the next one can double it. Forget those that ended
    // long ago, so that a node that has been well since then starts with the shortest backoff again.
    for (const [key, { untilMillis }] of backoffs)
      if (nowMillis > untilMillis + maxMillis) backoffs.delete(key)
    const previous = step.kind === "rebuild" ? backoffs.get(backoffKey(step)) : undefined
    const lengthMillis = Math.min(
      previous ? 2 * previous.lengthMillis : firstBackoffTimeouts * electionTimeoutMillis,
      maxMillis
    )
    backoffs.set(backoffKey(step), { untilMillis: nowMillis + lengthMillis, lengthMillis })
  }

  return {
    isBackingOff,
    recordAttempt: (step, outcome) => {
      if (step.kind === "handOver" || (step.kind === "rebuild" && outcome === "succeeded")) startBackoff(step)
    }
  }
}

const backoffKey = ({ kind, nodeId }: Steps.Step): string => `${kind} ${nodeId}`
