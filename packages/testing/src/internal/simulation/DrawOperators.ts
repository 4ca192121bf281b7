/**
 * Adds to a plan what operators do during a run: membership changes, leadership transfers and backups.
 * `DrawPlan` calls these functions. The actions are scheduled like faults, and the cluster is free to refuse
 * them.
 *
 * Each exported function has a random number generator of its own, so that its draws don't shift those for
 * the rest of the plan.
 */
import type { MembershipChange } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import { type Rng, makeRng } from "../Rng.ts"
import { type Fault, namesOf, type Plan, type ScheduledFault, withFaults } from "./Plan.ts"

/**
 * Adds random membership changes and leadership transfers to 40 % of the plans, with up to three spare nodes
 * that the operator can add, unless `fixedSpares` sets their number. Independently of that, it turns on reads
 * by lease in half of the plans that have CheckQuorum.
 */
export const withOperators = (plan: Plan, fixedSpares: number | undefined): Plan => {
  const rng = makeRng(`${plan.seed}/operators`)
  const hasLeaseReads = plan.config.checkQuorum && rng.happens(0.5)
  const leaseConfig = hasLeaseReads ? { leaseReads: true, maxClockDriftPercent } : {}
  const hasActions = rng.happens(0.4)
  const spares = fixedSpares ?? (hasActions ? rng.within([0, 3]) : 0)
  const promotionConfig = hasActions ? { maxPromotionLagBytes: rng.oneOf([0, 100, 1_000_000]) } : {}
  const actions = hasActions ? drawActions(rng, namesOf(plan.size + spares), plan.durationMillis) : []
  return withFaults(
    { ...plan, spares, config: { ...plan.config, ...leaseConfig, ...promotionConfig } },
    actions
  )
}

/**
 * Reads by lease are safe only if this covers the real drift. The clocks of a plan run from 2 % slow to 10 %
 * fast, so one can be up to 10.9 % slower than another.
 */
const maxClockDriftPercent = 12

const drawActions = (
  rng: Rng,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const meanGapMillis = rng.oneOf([100, 400, 1_500])
  const actions: Array<ScheduledFault> = []
  for (let at = rng.within([200, 1_500]); at < durationMillis; at += rng.within([1, 2 * meanGapMillis])) {
    actions.push({ atMillis: at, forMillis: 0, fault: drawAction(rng, nodes) })
  }
  return actions
}

/** A transfer with `to: null` lets the leader choose its successor. */
const drawAction = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault =>
  rng.happens(0.2)
    ? { _tag: "Transfer", to: rng.happens(0.5) ? rng.oneOf(nodes) : null }
    : { _tag: "ChangeMembership", change: drawChange(rng, nodes) }

/** Any change of any node, whether or not it makes sense for the membership at that time. */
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
    // The node does not listen at the new address. It corrects the address when it next connects.
    { _tag: "Move", nodeId, address: `${address}/elsewhere` }
  ])
}

/** When a round of `withNewVoters` asks for the replacement, after the start of the round. */
const replaceAfterMillis = 600

/** The time from the start of one round to that of the next, unless the leader is isolated. */
const roundMillis = 800

const isolationMillis = 2_000

/**
 * In a quarter of the plans, lets an operator replace the voters again and again, in a way that can succeed.
 * Most of the random changes of `withOperators` are refused, so they hardly ever test joint consensus.
 *
 * In each _round_, the operator transfers the leadership to a known node, adds the new voters as learners,
 * and then asks for the replacement. Often there are only one or two new voters, and often the leader is cut
 * off before it can commit the change.
 */
export const withNewVoters = (original: Plan): Plan => {
  const rng = makeRng(`${original.seed}/voters`)
  const nodes = namesOf(original.size + (original.spares ?? 0))
  if (nodes.length === 1 || !rng.happens(0.25)) return original
  // Few changes complete while other faults are going on, so most of these plans drop those faults.
  const plan = rng.happens(0.3) ? original : calmed(original)
  const faults: Array<ScheduledFault> = []
  /** The voters if the previous round has succeeded. If it has not, the cluster may refuse the next steps. */
  let voters = namesOf(plan.size)
  let startMillis = rng.within([600, 1_200])
  while (startMillis + replaceAfterMillis < plan.durationMillis) {
    const round = drawRound(rng, plan, nodes, voters)
    faults.push(...scheduleRound(round, nodes, startMillis))
    voters = round.newVoters
    startMillis += round.isolation === undefined ? roundMillis : roundMillis + isolationMillis
  }
  return withFaults(plan, faults)
}

interface Round {
  readonly leader: NodeId
  readonly newVoters: ReadonlyArray<NodeId>
  /**
   * Present if the leader is cut off when it is asked for the replacement. If `canSendMillis` is 0, the
   * change reaches no follower. Otherwise the leader can still send for that long but does not hear from the
   * new voters, and so never learns that they have the change.
   */
  readonly isolation: { readonly canSendMillis: number } | undefined
}

const drawRound = (
  rng: Rng,
  plan: Plan,
  nodes: ReadonlyArray<NodeId>,
  voters: ReadonlyArray<NodeId>
): Round => {
  const leader = rng.oneOf(voters)
  const candidates: Record<Replacement, ReadonlyArray<NodeId>> = {
    leaderAlone: [leader],
    leaderAndOneOther: [leader, rng.oneOf(without(nodes, leader))],
    otherVoters: without(voters, leader),
    otherNodes: without(nodes, leader),
    allNodes: nodes
  }
  const replacement = drawReplacement(rng, voters.length)
  const newVoters = candidates[replacement]
  const staysConnected = rng.happens(replacement === "leaderAndOneOther" ? 0.8 : 0.2)
  if (staysConnected) return { leader, newVoters, isolation: undefined }
  const canSendMillis = rng.happens(0.3) ? 0 : 100 + plan.network.delayMillis[1]
  return { leader, newVoters, isolation: { canSendMillis } }
}

/** Which nodes become the voters. */
type Replacement = "leaderAlone" | "leaderAndOneOther" | "otherVoters" | "otherNodes" | "allNodes"

const drawReplacement = (rng: Rng, voterCount: number): Replacement => {
  if (voterCount === 2 && rng.happens(0.7)) return "otherVoters"
  if (voterCount === 1) return rng.oneOf<Replacement>(["leaderAndOneOther", "allNodes"])
  return rng.oneOf<Replacement>(["leaderAlone", "leaderAndOneOther", "otherNodes"])
}

const scheduleRound = (
  { isolation, leader, newVoters }: Round,
  nodes: ReadonlyArray<NodeId>,
  startMillis: number
): ReadonlyArray<ScheduledFault> => {
  const faults: Array<ScheduledFault> = []
  const add = (afterMillis: number, fault: Fault, forMillis = 0) =>
    faults.push({ atMillis: startMillis + afterMillis, forMillis, fault })
  const request = (afterMillis: number, change: MembershipChange) =>
    add(afterMillis, { _tag: "ChangeMembership", change })

  add(0, { _tag: "Transfer", to: leader })
  for (const [voterIndex, nodeId] of newVoters.entries())
    request(100 + 50 * voterIndex, { _tag: "AddLearner", nodeId, address: `memory:${nodeId}` })
  request(replaceAfterMillis, { _tag: "ReplaceVoters", voters: newVoters, mayRemove: nodes })
  if (isolation !== undefined) {
    const { canSendMillis } = isolation
    for (const from of without(newVoters, leader))
      add(replaceAfterMillis, { _tag: "OneWay", from, to: leader }, canSendMillis)
    add(replaceAfterMillis + canSendMillis, { _tag: "Isolate", node: leader }, isolationMillis)
  }
  return faults
}

const without = (nodes: ReadonlyArray<NodeId>, excluded: NodeId): ReadonlyArray<NodeId> =>
  nodes.filter((node) => node !== excluded)

/** The plan without its faults so far, with fast disks, and with links that have short delays and no loss. */
const calmed = (plan: Plan): Plan => ({
  ...plan,
  diskMillis: [],
  faults: [],
  requestTimeoutMillis: 100,
  network: { ...plan.network, delayMillis: [1, 10], loss: 0, heldRequests: 0, heldReplies: 0 }
})

/** Adds one or two backups to a quarter of the plans. The operator gives up on a backup after `forMillis`. */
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
