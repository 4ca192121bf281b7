/** Reduces a failing plan to the part that still fails, so that a person can follow its run. */
import { defaultPreemptAfterSteps } from "../time/VirtualRuntime.ts"
import type * as Plan from "./Plan.ts"

/** Maximum number of attempts. */
const maxTries = 150

/**
 * Reduces a failing plan. Each step removes something: half of the faults, single faults, clients, time,
 * network faults, clock drift. A step is kept if `stillFails` returns true, which runs the plan and checks
 * for the same failure. The result is the smallest plan found within {@link maxTries}.
 */
export const shrink = (plan: Plan.Plan, stillFails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let tries = 0
  const fails = (candidate: Plan.Plan): boolean => tries++ < maxTries && stillFails(candidate)
  let smallest = withFewerFaults(plan, fails)
  for (const simplify of simplifications) {
    let candidate = simplify(smallest)
    while (candidate !== undefined && fails(candidate)) {
      smallest = candidate
      candidate = simplify(smallest)
    }
  }
  return withFewerFaults(smallest, fails)
}

/** Removes faults in chunks of decreasing size (delta debugging). */
const withFewerFaults = (plan: Plan.Plan, fails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let smallest = plan
  for (let size = Math.ceil(plan.faults.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < smallest.faults.length;) {
      const faults = smallest.faults.filter((_, i) => i < at || i >= at + size)
      const candidate = { ...smallest, faults }
      if (fails(candidate)) smallest = candidate
      else at += size
    }
  }
  return smallest
}

/** Each returns a simpler plan, or `undefined` if it cannot simplify further. */
const simplifications: ReadonlyArray<(plan: Plan.Plan) => Plan.Plan | undefined> = [
  (plan) =>
    plan.durationMillis > 1_000
      ? { ...plan, durationMillis: Math.floor(plan.durationMillis / 2) }
      : undefined,
  (plan) => (plan.clients > 1 ? { ...plan, clients: plan.clients - 1 } : undefined),
  (plan) =>
    plan.operationsPerSecond > 2
      ? { ...plan, operationsPerSecond: Math.floor(plan.operationsPerSecond / 2) }
      : undefined,
  (plan) => (plan.sessions === null ? undefined : { ...plan, sessions: null }),
  (plan) => plan.withDatabase && { ...plan, withDatabase: undefined },
  (plan) => (plan.interleave ? { ...plan, interleave: false } : undefined),
  (plan) =>
    plan.preemptAfterSteps < defaultPreemptAfterSteps
      ? { ...plan, preemptAfterSteps: defaultPreemptAfterSteps }
      : undefined,
  (plan) => withNetwork(plan, plan.network.loss > 0, { loss: 0 }),
  (plan) => withNetwork(plan, plan.network.duplication > 0, { duplication: 0 }),
  (plan) => withNetwork(plan, plan.network.heldRequests > 0, { heldRequests: 0 }),
  (plan) => withNetwork(plan, plan.network.heldReplies > 0, { heldReplies: 0 }),
  (plan) => withNetwork(plan, plan.network.delayMillis[1] > 0, { delayMillis: [0, 0] }),
  (plan) =>
    plan.driftPerMille.some((drift) => drift !== 0)
      ? { ...plan, driftPerMille: plan.driftPerMille.map(() => 0) }
      : undefined,
  (plan) =>
    plan.diskMillis.some((millis) => millis > 0)
      ? { ...plan, diskMillis: plan.diskMillis.map(() => 0) }
      : undefined,
  (plan) => (plan.notifyLost ? { ...plan, notifyLost: false } : undefined)
]

const withNetwork = (
  plan: Plan.Plan,
  applies: boolean,
  simpler: Partial<Plan.Plan["network"]>
): Plan.Plan | undefined => (applies ? { ...plan, network: { ...plan.network, ...simpler } } : undefined)
