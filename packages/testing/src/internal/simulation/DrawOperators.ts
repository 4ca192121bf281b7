/** What operators do during a run: membership changes, leadership transfers and backups. */
import type { MembershipChange } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import { type Rng, makeRng } from "../Rng.ts"
import { type Fault, namesOf, type Plan, type ScheduledFault, withFaults } from "./Plan.ts"

/**
 * Adds an operator's actions to the plan: in some runs membership changes and leadership transfers, in some
 * reads by lease. They are drawn separately, so that the rest of the plan does not change.
 */
export const withOperators = (plan: Plan, fixedSpares: number | undefined): Plan => {
  const rng = makeRng(`${plan.seed}/operators`)
  const leases =
    plan.config.checkQuorum && rng.happens(0.5) ? { leaseReads: true, maxClockDriftPercent: drift } : {}
  const isBusy = rng.happens(0.4)
  const spares = fixedSpares ?? (isBusy ? rng.within([0, 3]) : 0)
  const lag = isBusy ? { maxPromotionLagBytes: rng.oneOf([0, 100, 1_000_000]) } : {}
  const actions = isBusy ? drawActions(rng, namesOf(plan.size + spares), plan.durationMillis) : []
  return withFaults({ ...plan, spares, config: { ...plan.config, ...leases, ...lag } }, actions)
}

/** The clocks of a plan run from 2 % slow to 10 % fast, so two of them differ by up to 10.9 %. */
const drift = 12

const drawActions = (
  rng: Rng,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const everyMillis = rng.oneOf([100, 400, 1_500])
  const actions: Array<ScheduledFault> = []
  for (let at = rng.within([200, 1_500]); at < durationMillis; at += rng.within([1, 2 * everyMillis])) {
    actions.push({ atMillis: at, forMillis: 0, fault: drawAction(rng, nodes) })
  }
  return actions
}

const drawAction = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault =>
  rng.happens(0.2)
    ? { _tag: "Transfer", to: rng.happens(0.5) ? rng.oneOf(nodes) : null }
    : { _tag: "ChangeMembership", change: drawChange(rng, nodes) }

const drawChange = (rng: Rng, nodes: ReadonlyArray<NodeId>): MembershipChange => {
  const nodeId = rng.oneOf(nodes)
  const address = `memory:${nodeId}`
  return rng.oneOf<MembershipChange>([
    { _tag: "AddLearner", nodeId, address },
    { _tag: "AddLearner", nodeId, address, autoPromote: true },
    { _tag: "Promote", nodeId },
    { _tag: "Demote", nodeId },
    { _tag: "Remove", nodeId },
    { _tag: "ReplaceVoters", voters: nodes.filter(() => rng.happens(0.6)), mayRemove: nodes },
    { _tag: "Move", nodeId, address: `${address}/elsewhere` }
  ])
}

/** In a quarter of the runs, adds one or two backups. */
export const withBackups = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/backups`)
  if (!rng.happens(0.25)) return plan
  const backups = Array.from({ length: rng.within([1, 2]) }, (): ScheduledFault => ({
    atMillis: rng.within([0, plan.durationMillis]),
    forMillis: rng.oneOf([100, 3_000, 3_000]),
    fault: { _tag: "Backup", node: rng.happens(0.5) ? "leader" : rng.oneOf(namesOf(plan.size)) }
  }))
  return withFaults(plan, backups)
}
