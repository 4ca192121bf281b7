/**
 * The _aims_ of planted bugs (see README.md). The simulator draws a _plan_ from each seed: the cluster, the
 * network, the clients and the faults of one run. A rare bug shows in few of those plans. An aim changes a
 * drawn plan so that the situation in which such a bug shows becomes common. The simulator's Plan.ts explains
 * the fields of a plan and each fault.
 *
 * An aim takes its random numbers from the plan's seed, so each seed still gives a different run that can be
 * repeated. If you change an aim's numbers, its draws or the name that it passes to `makeAimRng`, the `seed`s
 * in the lists of bugs may no longer detect their bugs.
 *
 * A run of the hunt lasts 5 virtual seconds, and the default election timeout is 500 ms. A value that is
 * listed twice in `rng.oneOf` is twice as likely.
 */
import type { MembershipChange } from "@effect-raft/core/internal/raft/model/Membership"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { type Rng, makeRng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, Plan, ScheduledFault, Victim } from "@effect-raft/testing/internal/simulation/Plan"

export type Aim = (drawn: Plan) => Plan

/** Applies the aims from left to right. An aim that replaces the faults drops those of the aims before it. */
export const all =
  (...aims: ReadonlyArray<Aim>): Aim =>
  (drawn) =>
    aims.reduce((plan, aim) => aim(plan), drawn)

/**
 * Each aim has a generator of its own, so that its draws don't depend on the aims that it is combined with.
 */
const makeAimRng = (plan: Plan, aimName: string): Rng => makeRng(`${plan.seed}/${aimName}`)

/** One of the nodes n1 to n`size`. */
const drawNode = (rng: Rng, size: number): NodeId => NodeId.make(`n${rng.within([1, size])}`)

const firstFaultMillis = 500

/**
 * Draws a series of faults that continues until the run ends. On average one begins every `everyMillis`, and
 * each lasts for up to `longestMillis`, so they may overlap.
 */
const drawFaults = (
  plan: Plan,
  rng: Rng,
  options: { readonly everyMillis: number; readonly longestMillis: number },
  drawFault: () => Fault
): ReadonlyArray<ScheduledFault> => {
  const faults: Array<ScheduledFault> = []
  let atMillis = firstFaultMillis
  while (atMillis < plan.durationMillis) {
    faults.push({ atMillis, forMillis: rng.within([1, options.longestMillis]), fault: drawFault() })
    atMillis += rng.within([1, 2 * options.everyMillis])
  }
  return faults
}

/**
 * Frequent changes of leader. In a cluster of three or five nodes, one leader after another is isolated,
 * paused or crashed, or loses its messages to n1, and then comes back.
 */
export const failingLeaders: Aim = (plan) => {
  const rng = makeAimRng(plan, "usurped")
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
    faults: drawFaults(plan, rng, { everyMillis: 300, longestMillis: 1_500 }, () => rng.oneOf(kinds))
  }
}

/**
 * Replaced leaders that still believe that they lead. One leader after another is isolated, and because
 * CheckQuorum is off, it does not step down while the others elect a successor.
 */
export const staleLeaders: Aim = (plan) => {
  const rng = makeAimRng(plan, "unnoticed")
  const node: Victim = "leader"
  return {
    ...plan,
    size: rng.oneOf([3, 5]),
    // Lease reads require CheckQuorum, so they must be off too.
    config: { ...plan.config, checkQuorum: false, leaseReads: false },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    faults: drawFaults(plan, rng, { everyMillis: 700, longestMillis: 3_000 }, () => ({
      _tag: "Isolate",
      node
    }))
  }
}

/**
 * Stalled leaders. A leader keeps accepting reads while its messages and timers wait, often for longer than
 * an election takes. It then processes the outdated messages that have piled up.
 */
export const stalledLeaders: Aim = (plan) => {
  const rng = makeAimRng(plan, "frozen")
  const node: Victim = "leader"
  return {
    ...plan,
    size: 3,
    config: { ...plan.config, leaseReads: false },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    faults: drawFaults(plan, rng, { everyMillis: 500, longestMillis: 2_000 }, () => ({ _tag: "Stall", node }))
  }
}

/** A process that is not a member sends invalid messages to the leader and to n1 until the run ends. */
export const faultyNonMember: Aim = (plan) => {
  const untilTheEnd = { atMillis: firstFaultMillis, forMillis: plan.durationMillis } as const
  const faultyPeer = (to: string, seed: number): ScheduledFault => ({
    ...untilTheEnd,
    fault: { _tag: "Outsider", to, seed }
  })
  return { ...plan, faults: [faultyPeer("leader", 1), faultyPeer(NodeId.make("n1"), 2), ...plan.faults] }
}

/**
 * Constant membership changes. About 50 times a second, an operator requests a change of the members or a
 * transfer of leadership. Meanwhile nodes are isolated and leaders crash, so that many changes are
 * interrupted.
 */
export const reconfigured: Aim = (plan) => {
  const rng = makeAimRng(plan, "reconfigured")
  const size = rng.oneOf([2, 3, 3, 4])
  const spares = 3
  const nodes = Array.from({ length: size + spares }, (_, index) => NodeId.make(`n${index + 1}`))
  const requests = drawFaults(plan, rng, { everyMillis: 20, longestMillis: 1 }, () =>
    drawOperatorRequest(rng, nodes)
  )
  const failures = drawFaults(plan, rng, { everyMillis: 250, longestMillis: 500 }, () =>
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
      // Learners may be promoted although they lag, and elections are quick, so that many changes fit into a
      // run.
      maxPromotionLagBytes: 1_000_000,
      heartbeatIntervalMillis: 20,
      electionTimeoutMillis: 100
    },
    network: { ...plan.network, delayMillis: [0, 10], loss: 0 },
    diskMillis: [],
    faults: [...failures, ...requests].sort((one, other) => one.atMillis - other.atMillis)
  }
}

/** A random request of an operator. It ignores the current members, so the leader may well reject it. */
const drawOperatorRequest = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault => {
  const nodeId = rng.oneOf(nodes)
  return rng.oneOf<Fault>([
    { _tag: "Transfer", to: nodeId },
    toChangeFault({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }),
    toChangeFault({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }),
    toChangeFault({ _tag: "Promote", nodeId }),
    toChangeFault({ _tag: "Promote", nodeId }),
    toChangeFault({ _tag: "Demote", nodeId }),
    toChangeFault({ _tag: "Remove", nodeId }),
    toChangeFault({ _tag: "ReplaceVoters", voters: nodes.filter(() => rng.happens(0.5)), mayRemove: nodes })
  ])
}

const toChangeFault = (change: MembershipChange): Fault => ({ _tag: "ChangeMembership", change })

/** The plan of `reconfigured`, in which the initial members also restart with an empty or an earlier disk. */
export const lostDisks: Aim = (drawn) => {
  const plan = reconfigured(drawn)
  const rng = makeAimRng(plan, "emptied")
  const wipes = drawFaults(plan, rng, { everyMillis: 300, longestMillis: 50 }, () => {
    const node = drawNode(rng, plan.size)
    return rng.happens(0.5) ? { _tag: "Wipe", nodes: [node] } : { _tag: "OldDisk", node }
  })
  return { ...plan, faults: [...wipes, ...plan.faults] }
}

/** One node after another restarts with options that name different members than its log does. */
export const wrongMemberOptions: Aim = (plan) => {
  const rng = makeAimRng(plan, "mistold")
  const node = () => drawNode(rng, plan.size)
  const faults = drawFaults(plan, rng, { everyMillis: 500, longestMillis: 100 }, () => ({
    _tag: "OtherMembers",
    node: node(),
    members: [node()]
  }))
  return { ...plan, faults: [...plan.faults, ...faults] }
}

/**
 * Lease reads with clocks that run at very different rates, though within what `maxClockDriftPercent` allows
 * for. The clock of n1 is 40 % slow, and the others are 40 % fast. Three times, n1 is made the leader and
 * then isolated. With its slow clock, it still trusts its lease when the others are close to electing a
 * successor.
 */
export const drifting: Aim = (plan) => {
  const node = NodeId.make("n1")
  const transferTimesMillis = [1_000, 2_500, 4_000]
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
    faults: transferTimesMillis.flatMap((atMillis): ReadonlyArray<ScheduledFault> => [
      { atMillis, forMillis: 0, fault: { _tag: "Transfer", to: node } },
      { atMillis: atMillis + 300, forMillis: 1_000, fault: { _tag: "Isolate", node } }
    ])
  }
}

/**
 * Clients wait for an answer for much longer than a run lasts, so that a call that never ends is detected.
 */
export const longTimeouts: Aim = (plan) => ({ ...plan, requestTimeoutMillis: 60_000 })

/** Many messages are delayed, reordered or duplicated, so that they arrive when they are outdated. */
export const lateMessages: Aim = (plan) => ({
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

/**
 * A long replay of the log. Clients write as fast as they can, and then all nodes lose their power. There is
 * no snapshot, so each node must apply more entries than fit into one batch (`maxBatchEntries` in the core's
 * Applier.ts).
 */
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

/** Wall clocks jump back and forth, by up to 100 seconds. */
export const jumpyClocks: Aim = (plan) => {
  const rng = makeAimRng(plan, "jumpyClocks")
  const drawFault = (): Fault => ({
    _tag: "ClockJump",
    node: drawNode(rng, plan.size),
    byMillis: rng.within([-100_000, 100_000])
  })
  const jumps = drawFaults(plan, rng, { everyMillis: 200, longestMillis: 1 }, drawFault)
  return { ...plan, faults: [...plan.faults, ...jumps] }
}

/** Many clients that make frequent calls. */
export const busy: Aim = (plan) => ({
  ...plan,
  clients: 6,
  operationsPerSecond: 100,
  requestTimeoutMillis: 1_000
})

/** Disks are slow, and differ between the nodes, so that much can happen while a write is under way. */
export const slowDisks: Aim = (plan) => ({ ...plan, diskMillis: [10, 150, 50, 150, 10, 50, 150] })

/** Nodes take a snapshot every four entries, and keep no trailing entries that the snapshot covers. */
export const compacting: Aim = (plan) => ({
  ...plan,
  config: { ...plan.config, snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }
})

/**
 * A follower catches up from the disk of a leader whose log was once truncated. The leader must not send it
 * the truncated entries. This aim keeps only the seed of the drawn plan.
 */
export const catchUpFromDisk: Aim = ({ seed }) => {
  const plan = DrawPlan.faultFreePlan(seed, { size: 5, durationMillis: 5_000, clients: 6 })
  const [n1, n5] = [NodeId.make("n1"), NodeId.make("n5")]
  return {
    ...plan,
    requestTimeoutMillis: 100,
    // Entries that a snapshot covers don't stay in memory, so the leader must read them from its disk.
    config: { ...plan.config, snapshotEveryEntries: 20, snapshotTrailingBytes: 0 },
    faults: [
      // n1 becomes the leader, and n5 begins to miss entries.
      { atMillis: 1_200, forMillis: 200, fault: { _tag: "Transfer", to: n1 } },
      { atMillis: 1_400, forMillis: 3_000, fault: { _tag: "Isolate", node: n5 } },
      // n1 appends entries that it cannot commit. They are truncated when it returns.
      { atMillis: 1_600, forMillis: 1_500, fault: { _tag: "Isolate", node: n1 } },
      // n1 leads again by the time that n5 returns, at 4,400 ms.
      { atMillis: 3_800, forMillis: 500, fault: { _tag: "Transfer", to: n1 } }
    ]
  }
}

/**
 * Frequent transfers of snapshots. One node after another is cut off or crashes, so that it falls behind, or
 * seems to because its replies are lost. It then receives a snapshot in many small chunks.
 */
export const laggards: Aim = (plan) => {
  const rng = makeAimRng(plan, "laggards")
  const size = 3
  const node = () => drawNode(rng, size)
  const drawFault = (): Fault =>
    rng.oneOf<Fault>([
      { _tag: "Isolate", node: node() },
      { _tag: "OneWay", from: node(), to: node() },
      { _tag: "OneWay", from: node(), to: node() },
      { _tag: "Crash", node: node(), keepsUnsynced: true }
    ])
  return {
    ...compacting(plan),
    size,
    config: { ...compacting(plan).config, snapshotChunkBytes: 25 },
    faults: drawFaults(plan, rng, { everyMillis: 200, longestMillis: 1_000 }, drawFault)
  }
}

/**
 * Reuse of the write-ahead log's files. With many writes and constant compaction, dozens of segment files are
 * freed and overwritten. Meanwhile nodes crash or have a write fail, and lose what they have not fsynced.
 */
export const segmentReuse: Aim = (plan) => {
  const rng = makeAimRng(plan, "reusing")
  const size = 3
  const drawFault = (): Fault => {
    const node = drawNode(rng, size)
    return rng.oneOf<Fault>([
      { _tag: "FailingWrite", node, keepsUnsynced: false },
      { _tag: "Crash", node, keepsUnsynced: false }
    ])
  }
  return {
    ...compacting(plan),
    size,
    clients: 6,
    operationsPerSecond: 300,
    network: { delayMillis: [0, 1], loss: 0, duplication: 0, heldRequests: 0, heldReplies: 0, inOrder: true },
    diskMillis: [],
    faults: drawFaults(plan, rng, { everyMillis: 300, longestMillis: 50 }, drawFault)
  }
}

/**
 * Frequent losses of the writes that were not fsynced: one node or all of them lose their power, or a write
 * fails and stops its node.
 */
export const powerCuts: Aim = (plan) => {
  const rng = makeAimRng(plan, "powerCuts")
  const drawFault = (): Fault => {
    const node = drawNode(rng, plan.size)
    return rng.oneOf<Fault>([
      { _tag: "FailingWrite", node, keepsUnsynced: false },
      { _tag: "Crash", node, keepsUnsynced: false },
      { _tag: "Crash", node: "leader", keepsUnsynced: false },
      { _tag: "Blackout" }
    ])
  }
  return { ...plan, faults: drawFaults(plan, rng, { everyMillis: 150, longestMillis: 200 }, drawFault) }
}
