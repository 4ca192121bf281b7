/**
 * Ways to aim a plan at bugs that are rare: more of the trouble in which they show. What an aim adds is drawn
 * from the plan's own seed, so that seeds stay different from each other.
 */
import type { MembershipChange } from "@effect-raft/core/internal/raft/model/Membership"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { Rng, hashText } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, Plan, ScheduledFault, Victim } from "@effect-raft/testing/internal/simulation/Plan"
import * as MildPlans from "../support/MildPlans.ts"

export type Aim = (drawn: Plan) => Plan

/** One aim after the other. */
export const all =
  (...aims: ReadonlyArray<Aim>): Aim =>
  (drawn) =>
    aims.reduce((plan, aim) => aim(plan), drawn)

const diceOf = (plan: Plan, aim: string): Rng => {
  const rng = new Rng()
  rng.reset(hashText(`${plan.seed}/${aim}`), 0)
  return rng
}

const faultsOf = (
  plan: Plan,
  rng: Rng,
  options: { readonly everyMillis: number; readonly longestMillis: number },
  draw: () => Fault
): ReadonlyArray<ScheduledFault> => {
  const faults: Array<ScheduledFault> = []
  for (let at = 500; at < plan.durationMillis; at += rng.within([1, 2 * options.everyMillis])) {
    faults.push({ atMillis: at, forMillis: rng.within([1, options.longestMillis]), fault: draw() })
  }
  return faults
}

/** Three nodes or five, and one leader after the other is cut off, killed or stopped, and comes back. */
export const usurped: Aim = (plan) => {
  const rng = diceOf(plan, "usurped")
  const node: Victim = "leader"
  const kinds: ReadonlyArray<Fault> = [
    { _tag: "Isolate", node },
    { _tag: "Isolate", node },
    { _tag: "Pause", node },
    { _tag: "Crash", node, keepsUnsynced: true },
    { _tag: "OneWay", from: node, to: NodeId.make("n1") }
  ]
  return {
    ...plan,
    size: rng.oneOf([3, 3, 5]),
    faults: faultsOf(plan, rng, { everyMillis: 300, longestMillis: 1_500 }, () => rng.oneOf(kinds))
  }
}

/** Isolated leaders do not notice it themselves, while others replace them. */
export const unnoticed: Aim = (plan) => {
  const rng = diceOf(plan, "unnoticed")
  const node: Victim = "leader"
  return {
    ...plan,
    size: rng.oneOf([3, 5]),
    // A lease requires CheckQuorum.
    config: { ...plan.config, checkQuorum: false, leaseReads: false },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    faults: faultsOf(plan, rng, { everyMillis: 700, longestMillis: 3_000 }, () => ({
      _tag: "Isolate",
      node
    }))
  }
}

/**
 * Leaders take reads but hear nothing for longer than an election takes, and then process the messages that
 * have arrived.
 */
export const frozen: Aim = (plan) => {
  const rng = diceOf(plan, "frozen")
  const node: Victim = "leader"
  return {
    ...plan,
    size: 3,
    config: { ...plan.config, leaseReads: false },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    faults: faultsOf(plan, rng, { everyMillis: 500, longestMillis: 2_000 }, () => ({ _tag: "Stall", node }))
  }
}

/** A process that is not a member continuously sends messages to the leader and to a follower. */
export const visited: Aim = (plan) => {
  const speech = { atMillis: 500, forMillis: plan.durationMillis } as const
  const faultyPeer = (to: string, seed: number): ScheduledFault => ({
    ...speech,
    fault: { _tag: "Outsider", to, seed }
  })
  return { ...plan, faults: [faultyPeer("leader", 1), faultyPeer(NodeId.make("n1"), 2), ...plan.faults] }
}

/**
 * Voters and learners come and go by the dozen, leaders are asked to transfer leadership, and one after the
 * other is cut off or killed in the middle of it.
 */
export const reconfigured: Aim = (plan) => {
  const rng = diceOf(plan, "reconfigured")
  const size = rng.oneOf([2, 3, 3, 4])
  const spares = 3
  const nodes = Array.from({ length: size + spares }, (_, position) => NodeId.make(`n${position + 1}`))
  const orders = faultsOf(plan, rng, { everyMillis: 20, longestMillis: 1 }, () => drawOrder(rng, nodes))
  const breaks = faultsOf(plan, rng, { everyMillis: 250, longestMillis: 500 }, () =>
    rng.oneOf<Fault>([
      { _tag: "Isolate", node: "leader" },
      { _tag: "Crash", node: "leader", keepsUnsynced: true },
      { _tag: "Isolate", node: rng.oneOf(nodes) }
    ])
  )
  return {
    ...plan,
    size,
    spares,
    clients: 2,
    operationsPerSecond: 20,
    config: {
      ...plan.config,
      maxPromotionLagBytes: 1_000_000,
      heartbeatIntervalMillis: 20,
      electionTimeoutMillis: 100
    },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    diskMillis: [],
    faults: [...breaks, ...orders].sort((one, other) => one.atMillis - other.atMillis)
  }
}

/** The plan of `reconfigured`, in which members also lose their data. */
export const emptied: Aim = (drawn) => {
  const plan = reconfigured(drawn)
  const rng = diceOf(plan, "emptied")
  const wipes = faultsOf(plan, rng, { everyMillis: 300, longestMillis: 50 }, () => {
    const node = NodeId.make(`n${rng.within([1, plan.size])}`)
    return rng.happens(0.5) ? { _tag: "Wipe", nodes: [node] } : { _tag: "OldDisk", node }
  })
  return { ...plan, faults: [...wipes, ...plan.faults] }
}

/** One node after the other starts with different members in its options than in its log. */
export const mistold: Aim = (plan) => {
  const rng = diceOf(plan, "mistold")
  const node = () => NodeId.make(`n${rng.within([1, plan.size])}`)
  const faults = faultsOf(plan, rng, { everyMillis: 500, longestMillis: 100 }, () => ({
    _tag: "OtherMembers",
    node: node(),
    members: [node()]
  }))
  return { ...plan, faults: [...plan.faults, ...faults] }
}

const drawOrder = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault => {
  const nodeId = rng.oneOf(nodes)
  return rng.oneOf<Fault>([
    { _tag: "Transfer", to: nodeId },
    changing({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }),
    changing({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }),
    changing({ _tag: "Promote", nodeId }),
    changing({ _tag: "Promote", nodeId }),
    changing({ _tag: "Demote", nodeId }),
    changing({ _tag: "Remove", nodeId }),
    changing({ _tag: "ReplaceVoters", voters: nodes.filter(() => rng.happens(0.5)), mayRemove: nodes })
  ])
}

const changing = (change: MembershipChange): Fault => ({ _tag: "ChangeMembership", change })

/**
 * Clients read by lease while clocks run at very different rates, within the bound that is told. The slowest
 * is asked to lead again and again, and cut off each time: it is the last to notice.
 */
export const drifting: Aim = (plan) => {
  const node = NodeId.make("n1")
  const rounds = [1_000, 2_500, 4_000]
  return {
    ...plan,
    size: 5,
    config: {
      ...plan.config,
      preVote: true,
      checkQuorum: true,
      leaseReads: true,
      maxClockDriftPercent: 70
    },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0, heldRequests: 0 },
    diskMillis: [],
    driftPerMille: [-400, 400, 400, 400, 400],
    faults: rounds.flatMap((atMillis): ReadonlyArray<ScheduledFault> => [
      { atMillis, forMillis: 0, fault: { _tag: "Transfer", to: node } },
      { atMillis: atMillis + 300, forMillis: 1_000, fault: { _tag: "Isolate", node } }
    ])
  }
}

/** Clients wait until they are answered, so that a call that never ends is detected. */
export const patient: Aim = (plan) => ({ ...plan, requestTimeoutMillis: 60_000 })

/** Messages arrive late and twice, when they are outdated. */
export const lateWords: Aim = (plan) => ({
  ...plan,
  network: {
    delayMillis: [0, 60],
    loss: 0.01,
    duplication: 0.3,
    heldRequests: 0.2,
    heldReplies: 0.4,
    inOrder: false
  }
})

/** More commands than an applier takes at a time, and then all nodes start anew, without a snapshot. */
export const backlog: Aim = (plan) => ({
  ...plan,
  size: 3,
  clients: 6,
  durationMillis: 3_000,
  config: {
    ...plan.config,
    maxAppendBytes: 500_000,
    maxInflightEntries: 10_000,
    snapshotEveryEntries: 1_000_000
  },
  network: { delayMillis: [0, 0], loss: 0, duplication: 0, heldRequests: 0, heldReplies: 0, inOrder: true },
  diskMillis: [],
  faults: [
    { atMillis: 1_000, forMillis: 700, fault: { _tag: "Storm" } },
    { atMillis: 2_500, forMillis: 10, fault: { _tag: "Blackout" } }
  ]
})

/** Wall clocks jump back and forth. */
export const jumpyClocks: Aim = (plan) => {
  const rng = diceOf(plan, "jumpyClocks")
  const draw = (): Fault => ({
    _tag: "ClockJump",
    node: NodeId.make(`n${rng.within([1, plan.size])}`),
    byMillis: rng.within([-100_000, 100_000])
  })
  const jumps = faultsOf(plan, rng, { everyMillis: 200, longestMillis: 1 }, draw)
  return { ...plan, faults: [...plan.faults, ...jumps] }
}

/** Many clients that ask often. */
export const busy: Aim = (plan) => ({
  ...plan,
  clients: 6,
  operationsPerSecond: 100,
  requestTimeoutMillis: 1_000
})

/** Writes take so long that others overtake them. */
export const slowDisks: Aim = (plan) => ({ ...plan, diskMillis: [10, 150, 50, 150, 10, 50, 150] })

/** Backups all the time. Unlike a copy for a peer they hold up no snapshot, so commits compete with them. */
export const backingUp: Aim = (plan) => {
  const draw = (): Fault => ({ _tag: "Backup", node: "leader" })
  const faults = faultsOf(plan, diceOf(plan, "backingUp"), { everyMillis: 200, longestMillis: 1_000 }, draw)
  return { ...plan, size: 3, faults }
}

/** Snapshots after a few entries, and nothing kept in front of them. */
export const compacting: Aim = (plan) => ({
  ...plan,
  config: { ...plan.config, snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }
})

/** While n5 is away, n1 leads, has entries truncated, and leads again. Then n5 catches up from n1's disk. */
export const paging: Aim = ({ seed }) => {
  const plan = DrawPlan.faultFreePlan(seed, { size: 5, durationMillis: 5_000, clients: 6 })
  const [n1, n5] = [NodeId.make("n1"), NodeId.make("n5")]
  return {
    ...plan,
    requestTimeoutMillis: 100,
    config: { ...plan.config, snapshotEveryEntries: 20, snapshotTrailingBytes: 0 },
    faults: [
      { atMillis: 1_200, forMillis: 200, fault: { _tag: "Transfer", to: n1 } },
      { atMillis: 1_400, forMillis: 3_000, fault: { _tag: "Isolate", node: n5 } },
      { atMillis: 1_600, forMillis: 1_500, fault: { _tag: "Isolate", node: n1 } },
      { atMillis: 3_800, forMillis: 500, fault: { _tag: "Transfer", to: n1 } }
    ]
  }
}

/**
 * Followers fall behind, or seem to because they are isolated, one after the other, and receive snapshots in
 * many small chunks.
 */
export const laggards: Aim = (plan) => {
  const rng = diceOf(plan, "laggards")
  const node = () => NodeId.make(`n${rng.within([1, 3])}`)
  const draw = (): Fault =>
    rng.oneOf<Fault>([
      { _tag: "Isolate", node: node() },
      { _tag: "OneWay", from: node(), to: node() },
      { _tag: "OneWay", from: node(), to: node() },
      { _tag: "Crash", node: node(), keepsUnsynced: true }
    ])
  return {
    ...compacting(plan),
    size: 3,
    config: { ...compacting(plan).config, snapshotChunkBytes: 25 },
    faults: faultsOf(plan, rng, { everyMillis: 200, longestMillis: 1_000 }, draw)
  }
}

/** Segments come and go by the dozen, are written over, and the power fails now and then. */
export const reusing: Aim = (plan) => {
  const rng = diceOf(plan, "reusing")
  const draw = (): Fault => {
    const node = NodeId.make(`n${rng.within([1, 3])}`)
    return rng.oneOf<Fault>([
      { _tag: "FailingWrite", node, keepsUnsynced: false },
      { _tag: "Crash", node, keepsUnsynced: false }
    ])
  }
  return {
    ...compacting(plan),
    size: 3,
    clients: 6,
    operationsPerSecond: 300,
    network: { delayMillis: [0, 1], loss: 0, duplication: 0, heldRequests: 0, heldReplies: 0, inOrder: true },
    diskMillis: [],
    faults: faultsOf(plan, rng, { everyMillis: 300, longestMillis: 50 }, draw)
  }
}

/** The power fails, at once or in the middle of a write, of one node or of all. */
export const powerCuts: Aim = (plan) => {
  const rng = diceOf(plan, "powerCuts")
  const draw = (): Fault => {
    const node = NodeId.make(`n${rng.within([1, plan.size])}`)
    return rng.oneOf<Fault>([
      { _tag: "FailingWrite", node, keepsUnsynced: false },
      { _tag: "Crash", node, keepsUnsynced: false },
      { _tag: "Crash", node: "leader", keepsUnsynced: false },
      { _tag: "Blackout" }
    ])
  }
  return { ...plan, faults: faultsOf(plan, rng, { everyMillis: 150, longestMillis: 200 }, draw) }
}

/** A healthy cluster goes through one kind of overload, and must serve well during it and afterwards. */
export const overloaded =
  (name: MildPlans.Name): Aim =>
  ({ seed }) =>
    MildPlans.planOf(name, seed)
