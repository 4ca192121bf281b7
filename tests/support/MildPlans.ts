/**
 * Fixed plans for the simulator, which check that a cluster keeps making progress under overload. A _plan_
 * describes one simulated run: its cluster, network, clients and faults. The simulator's Plan.ts explains
 * each fault. These plans are _mild_: a correct cluster stays useful throughout, so the run can check how
 * well it serves its callers (see ProgressChecks.ts).
 *
 * A bug that only makes the cluster slow shows in few of the random plans that `--faults overload` draws. So
 * the CI gate runs these instead, each of which is a smallest plan that shows such a bug. That is where the
 * times and sizes below come from. When the simulator finds a new bug of this kind, add its shrunk plan
 * here.
 *
 * An _import_ is a group of callers that keep writing large values.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, FaultOf, Plan } from "@effect-raft/testing/internal/simulation/Plan"

/** A fault with its start and its end, both counted from the start of the run. */
interface TimedFault {
  readonly atMillis: number
  readonly untilMillis: number
  readonly fault: Fault
}

/** What distinguishes one plan from the others. `planOf` adds the rest. */
interface Conditions {
  readonly faults: ReadonlyArray<TimedFault>
  /** The bandwidth of each link. Default: unlimited. */
  readonly mbitPerSecond?: number
  readonly config?: Partial<Plan["config"]>
  /** The number of ordinary clients, besides the callers that faults add. Default: 2. */
  readonly clients?: number
}

/** Where added callers run: in the process of the leader, of one or all followers, or of a remote client. */
type Processes = FaultOf<"LoadSpike">["at"]

const during = (atMillis: number, untilMillis: number, fault: Fault): TimedFault => ({
  atMillis,
  untilMillis,
  fault
})

/** Schedules a fault that has no duration, and whose effect remains. */
const at = (atMillis: number, fault: Fault): TimedFault => during(atMillis, atMillis, fault)

/** Limits every node to 50 commands per second for the whole run, so that a small load overloads it. */
const slowHandlers = during(0, 20_000, { _tag: "SlowHandler", node: "all", handlerMillis: 20 })

/** Callers that arrive at a fixed rate, send one command each, and give up after a timeout. */
const spike = (where: Processes, settings: Partial<FaultOf<"LoadSpike">>): Fault => ({
  _tag: "LoadSpike",
  at: where,
  hasSessions: false,
  perSecond: 150,
  timeoutMillis: 1_000,
  ...settings
})

/**
 * `count` callers that each make one call after another. With `writeBytes: 0`, they read instead of write.
 */
const workers = (
  where: Processes,
  { count, ...settings }: Partial<FaultOf<"Workers">> & { count: number }
): Fault => ({
  _tag: "Workers",
  at: where,
  hasSessions: false,
  count,
  writeBytes: 20,
  everyMillis: 10,
  ...settings
})

const anImport = (where: Processes, size: { count: number; writeBytes: number }): Fault =>
  workers(where, size)

const crash = (node: string): Fault => ({ _tag: "Crash", node, keepsUnsynced: false })

/**
 * n1 leads, and n2 is down during an import. Just after n2 has returned, n3 crashes, so nothing commits until
 * n2 has caught up.
 */
const catchingUp: ReadonlyArray<TimedFault> = [
  at(1_000, { _tag: "Transfer", to: "n1" }),
  during(1_500, 10_000, crash("n2")),
  during(2_000, 7_000, anImport("leader", { count: 8, writeBytes: 100_000 })),
  during(2_000, 2_001, anImport("leader", { count: 1, writeBytes: 900_000 })),
  during(10_500, 20_000, crash("n3"))
]

/**
 * A spike of three times what the slow handlers can apply, while callers in the same process renew leases.
 */
const spikeDuringLeases = (where: Processes, { hasSessions }: { hasSessions: boolean }): Conditions => ({
  faults: [
    slowHandlers,
    during(1_500, 10_000, { _tag: "Holders", at: where, count: 10, ttlMillis: 2_000 }),
    during(2_000, 10_500, spike(where, { hasSessions }))
  ]
})

/** The plans by name. A name is also its plan's default seed, so renaming a plan changes its run. */
const conditions = {
  "a spike at the leader": spikeDuringLeases("leader", { hasSessions: false }),
  "a spike at the leader, with a session": spikeDuringLeases("leader", { hasSessions: true }),
  "a spike at the followers": spikeDuringLeases("followers", { hasSessions: false }),
  "a spike at the followers, with sessions": spikeDuringLeases("followers", { hasSessions: true }),
  "a spike of a remote client": spikeDuringLeases("client", { hasSessions: false }),
  "callers with and without a deadline": {
    faults: [
      slowHandlers,
      during(2_000, 9_000, workers("leader", { count: 100 })),
      during(2_000, 9_000, workers("client", { count: 70, hasSessions: true })),
      // These few forwarded commands wait long in the leader's queue. They would time out if the leader
      // didn't tell the followers that it still has them.
      during(2_000, 9_000, workers("followers", { count: 2 })),
      during(2_000, 9_000, spike("followers", { perSecond: 2, timeoutMillis: 300 }))
    ]
  },
  "a follower that catches up during a spike": {
    faults: [
      slowHandlers,
      during(2_000, 18_000, spike("leader", { perSecond: 75 })),
      during(2_000, 4_500, { _tag: "Isolate", node: "follower" })
    ]
  },
  "a slow follower during a spike": {
    faults: [
      slowHandlers,
      during(2_000, 18_000, spike("leader", { perSecond: 75, timeoutMillis: 2_000 })),
      during(2_000, 18_000, { _tag: "SlowHandler", node: "follower", handlerMillis: 60 })
    ]
  },
  "a follower that applies a fraction of the commands": {
    faults: [
      during(2_000, 7_000, { _tag: "SlowHandler", node: "follower", handlerMillis: 120 }),
      during(2_000, 7_000, spike("leader", { perSecond: 60 }))
    ],
    config: { maxUncommittedBytes: 1_000, maxInflightEntries: 16 }
  },
  "pauses of all nodes": {
    faults: [
      during(4_000, 4_600, { _tag: "CommonPause", laterMillis: [150, 0, 80] }),
      during(5_200, 8_000, { _tag: "CommonPause", laterMillis: [0, 200, 100] })
    ]
  },
  // The leader stays isolated for 300 ms after it resumes, so it doesn't hear of its successor at once. It
  // must not trust its lease meanwhile.
  "a pause of the leader": {
    faults: [
      during(2_000, 5_000, { _tag: "Pause", node: "leader" }),
      during(2_000, 5_300, { _tag: "Isolate", node: "leader" }),
      during(3_200, 5_000, spike("leader", { perSecond: 5 }))
    ],
    config: { leaseReads: true },
    clients: 4
  },
  "disks that get slow under a busy leader": {
    faults: [
      during(0, 12_000, { _tag: "SlowHandler", node: "all", handlerMillis: 40 }),
      during(4_000, 12_000, { _tag: "SlowDisk", node: "all", latencyMillis: 600 }),
      during(3_000, 12_000, spike("follower", { perSecond: 75 }))
    ]
  },
  "leases on slow disks": {
    faults: [
      during(2_000, 16_000, { _tag: "Holders", at: "client", count: 20, ttlMillis: 10_000 }),
      during(3_000, 16_000, workers("leader", { count: 4, everyMillis: 1_000 })),
      during(5_000, 16_000, { _tag: "SlowDisk", node: "all", latencyMillis: 1_800 })
    ]
  },
  "leases beside an import through a follower": {
    faults: [
      during(2_000, 14_000, { _tag: "Holders", at: "follower", count: 200, ttlMillis: 10_000 }),
      during(5_000, 14_000, anImport("follower", { count: 24, writeBytes: 30_000 }))
    ],
    mbitPerSecond: 5
  },
  "brief losses beside an import and many reads": {
    faults: [
      during(2_000, 15_000, workers("follower", { count: 100, everyMillis: 1_000, writeBytes: 0 })),
      during(2_000, 15_000, workers("followers", { count: 8, everyMillis: 640, writeBytes: 100_000 })),
      during(4_900, 5_000, { _tag: "OneWay", from: "leader", to: "follower" }),
      during(7_900, 8_200, { _tag: "Isolate", node: "follower" })
    ],
    mbitPerSecond: 5
  },
  "slow small writes beside an import": {
    faults: [
      slowHandlers,
      during(2_000, 10_000, workers("leader", { count: 32, everyMillis: 500 })),
      during(2_000, 10_000, anImport("leader", { count: 4, writeBytes: 300_000 }))
    ],
    mbitPerSecond: 5
  },
  "an import through the only follower": {
    faults: [
      at(1_000, { _tag: "Transfer", to: "n1" }),
      during(1_500, 13_000, crash("n3")),
      during(4_000, 13_000, anImport("follower", { count: 16, writeBytes: 100_000 })),
      during(4_000, 13_000, workers("follower", { count: 100, everyMillis: 1_000 })),
      during(4_000, 13_000, workers("follower", { count: 1, writeBytes: 0, everyMillis: 200 }))
    ],
    mbitPerSecond: 5
  },
  "an import with one slow follower": {
    faults: [
      at(0, { _tag: "SlowLink", one: "n1", other: "n3", delayMillis: 1, bytesPerSecond: 250_000 }),
      at(1_000, { _tag: "Transfer", to: "n1" }),
      during(2_000, 18_000, anImport("leader", { count: 32, writeBytes: 100_000 }))
    ],
    mbitPerSecond: 10
  },
  "a follower that the majority needs, and that loses an append while it catches up": {
    faults: [...catchingUp, during(11_500, 12_000, { _tag: "OneWay", from: "n1", to: "n2" })],
    mbitPerSecond: 10
  },
  "a follower that the majority needs, and that gets a large snapshot": {
    faults: catchingUp,
    mbitPerSecond: 10,
    config: { snapshotEveryEntries: 4, snapshotTrailingEntries: 0, snapshotChunkBytes: 900_000 }
  }
} satisfies Record<string, Conditions>

export type Name = keyof typeof conditions

export const names = Object.keys(conditions) as ReadonlyArray<Name>

const bytesPerMbit = 125_000

/**
 * Builds the whole plan: three nodes, whose ordinary clients each make two calls per second. The run ends one
 * second after the last fault.
 */
export const planOf = (name: Name): Plan => {
  const { clients = 2, config, faults, mbitPerSecond }: Conditions = conditions[name]
  // `slowHandlers` is only the background of the other faults, so it doesn't prolong the run.
  const endTimes = faults.filter((timed) => timed !== slowHandlers).map(({ untilMillis }) => untilMillis)
  const durationMillis = Math.max(...endTimes) + 1_000
  const plan = DrawPlan.faultFreePlan(name, {
    size: 3,
    clients,
    durationMillis,
    operationsPerSecond: 2 * clients
  })
  return {
    ...plan,
    checksProgress: true,
    requestTimeoutMillis: 2_000,
    network: { ...plan.network, ...(mbitPerSecond && { bytesPerSecond: bytesPerMbit * mbitPerSecond }) },
    config: { ...plan.config, ...config },
    faults: faults.map(({ atMillis, untilMillis, fault }) => ({
      atMillis,
      forMillis: Math.min(untilMillis, durationMillis) - atMillis,
      fault
    }))
  }
}
