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

/**
 * Most random changes are refused. So in a quarter of the runs an operator replaces the voters in a way that
 * can succeed, often by only one or two, and the leader is often cut off before it can commit the change.
 */
export const withNewVoters = (drawn: Plan): Plan => {
  const rng = makeRng(`${drawn.seed}/voters`)
  const nodes = namesOf(drawn.size + (drawn.spares ?? 0))
  if (nodes.length === 1 || !rng.happens(0.25)) return drawn
  // Among other faults few changes complete, so most of these runs do without them.
  const calm = { ...drawn, ...calmNodes, network: { ...drawn.network, ...calmLinks } }
  const plan = rng.happens(0.3) ? drawn : calm
  const faults: Array<ScheduledFault> = []
  let voters = namesOf(plan.size)
  for (let at = rng.within([600, 1_200]); at + 600 < plan.durationMillis; at += 800) {
    const add = (afterMillis: number, fault: Fault, forMillis = 0) =>
      faults.push({ atMillis: at + afterMillis, forMillis, fault })
    const request = (afterMillis: number, change: MembershipChange) =>
      add(afterMillis, { _tag: "ChangeMembership", change })
    const leader = rng.oneOf(voters)
    const others = (all: ReadonlyArray<NodeId>) => all.filter((node) => node !== leader)
    const pair = [leader, rng.oneOf(others(nodes))]
    if (voters.length === 2 && rng.happens(0.7)) voters = others(voters)
    else voters = rng.oneOf(voters.length === 1 ? [pair, nodes] : [[leader], pair, others(nodes)])
    add(0, { _tag: "Transfer", to: leader })
    for (const [position, nodeId] of voters.entries())
      request(100 + 50 * position, { _tag: "AddLearner", nodeId, address: `memory:${nodeId}` })
    request(600, { _tag: "ReplaceVoters", voters, mayRemove: nodes })
    if (rng.happens(voters === pair ? 0.8 : 0.2)) continue
    // Either the change reaches no follower, or the leader never learns that it has reached the new voters.
    const sendsMillis = rng.happens(0.3) ? 0 : 100 + plan.network.delayMillis[1]
    for (const from of others(voters)) add(600, { _tag: "OneWay", from, to: leader }, sendsMillis)
    add(600 + sendsMillis, { _tag: "Isolate", node: leader }, 2_000)
    at += 2_000
  }
  return withFaults(plan, faults)
}

const calmNodes = { diskMillis: [], faults: [], requestTimeoutMillis: 100 }
const calmLinks = { delayMillis: [1, 10], loss: 0, heldRequests: 0, heldReplies: 0 } as const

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
