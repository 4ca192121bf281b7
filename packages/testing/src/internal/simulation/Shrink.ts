/**
 * Reduces the plan of a failed run to a smaller one that still fails, so that a person can follow what
 * happens. A _plan_ is the data that determines a simulated run: its cluster, network, clients and faults.
 * `Sweep` shrinks the plan before it reports a failure.
 */
import { defaultPreemptAfterSteps } from "../time/VirtualRuntime.ts"
import type * as Plan from "./Plan.ts"

/**
 * The most candidate plans to run. Each is a whole simulation, so this bounds the time that shrinking takes.
 */
const maxTries = 150

/**
 * Returns the smallest failing plan that it finds within {@link maxTries} runs. `stillFails` runs a candidate,
 * and returns whether it fails in the same way as the original.
 *
 * It first removes faults, and then applies each of the `simplifications` for as long as the plan keeps
 * failing. Finally it tries to remove faults again, because the simpler plan may need fewer of them.
 */
export const shrink = (plan: Plan.Plan, stillFails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let tries = 0
  /** Once the tries are used up, this rejects every candidate without running it. */
  const fails = (candidate: Plan.Plan): boolean => {
    if (tries >= maxTries) return false
    tries += 1
    return stillFails(candidate)
  }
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

/**
 * Removes faults in chunks: first halves, then quarters, and so on down to single faults (delta debugging).
 */
const withFewerFaults = (plan: Plan.Plan, fails: (plan: Plan.Plan) => boolean): Plan.Plan => {
  let smallest = plan
  let chunkSize = Math.ceil(plan.faults.length / 2)
  while (chunkSize >= 1) {
    let start = 0
    while (start < smallest.faults.length) {
      const faults = [...smallest.faults.slice(0, start), ...smallest.faults.slice(start + chunkSize)]
      const candidate = { ...smallest, faults }
      // When a chunk is removed, the next one moves up to `start`.
      if (fails(candidate)) smallest = candidate
      else start += chunkSize
    }
    if (chunkSize === 1) break
    chunkSize = Math.ceil(chunkSize / 2)
  }
  return smallest
}

/**
 * Each returns a plan that is simpler in one respect, or `undefined` if it cannot simplify the plan further.
 */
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
  (plan) => (plan.withDatabase === undefined ? undefined : { ...plan, withDatabase: undefined }),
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

/** The plan with the `simpler` settings of the network, or `undefined` if it has them already. */
const withNetwork = (
  plan: Plan.Plan,
  isChange: boolean,
  simpler: Partial<Plan.Plan["network"]>
): Plan.Plan | undefined => (isChange ? { ...plan, network: { ...plan.network, ...simpler } } : undefined)
