/**
 * The smallest plans that show a fault of progress. A fault shows in only a few of the plans that `--faults
 * overload` draws, so the gate runs these instead. When the simulator finds a new one, add its shrunk plan.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, FaultOf, Plan } from "@effect-raft/testing/internal/simulation/Plan"

type Timed = readonly [atMillis: number, untilMillis: number, fault: Fault]

interface Conditions {
  readonly faults: ReadonlyArray<Timed>
  readonly mbitPerSecond?: number
  readonly config?: Partial<Plan["config"]>
  readonly clients?: number
}

type Place = FaultOf<"LoadSpike">["at"]

const handlers: Timed = [0, 20_000, { _tag: "SlowHandler", node: "all", handlerMillis: 20 }]

const spike = (at: Place, hasSessions: boolean, perSecond = 150, timeoutMillis = 1_000): Fault => ({
  _tag: "LoadSpike",
  at,
  hasSessions,
  perSecond,
  timeoutMillis
})

const workers = (at: Place, count: number, more: Partial<FaultOf<"Workers">> = {}): Fault => ({
  _tag: "Workers",
  at,
  hasSessions: false,
  count,
  writeBytes: 20,
  everyMillis: 10,
  ...more
})

const anImport = (at: Place, count: number, bytes: number): Fault => workers(at, count, { writeBytes: bytes })

const crash = (node: string): Fault => ({ _tag: "Crash", node, keepsUnsynced: false })

/** n2 misses an import. When it returns, n3 fails. */
const catchingUp: ReadonlyArray<Timed> = [
  [1_000, 1_000, { _tag: "Transfer", to: "n1" }],
  [1_500, 10_000, crash("n2")],
  [2_000, 7_000, anImport("leader", 8, 100_000)],
  [2_000, 2_001, anImport("leader", 1, 900_000)],
  [10_500, 20_000, crash("n3")]
]

const spikeAt = (at: Place, hasSessions: boolean): Conditions => ({
  faults: [
    handlers,
    [1_500, 10_000, { _tag: "Holders", at, count: 10, ttlMillis: 2_000 }],
    [2_000, 10_500, spike(at, hasSessions)]
  ]
})

const conditions = {
  "a spike at the leader": spikeAt("leader", false),
  "a spike at the leader, with a session": spikeAt("leader", true),
  "a spike at the followers": spikeAt("followers", false),
  "a spike at the followers, with sessions": spikeAt("followers", true),
  "a spike of a remote client": spikeAt("client", false),
  "callers with and without a deadline": {
    faults: [
      handlers,
      [2_000, 9_000, workers("leader", 100)],
      [2_000, 9_000, workers("client", 70, { hasSessions: true })],
      // Nothing but the leader's notices keeps a single forwarded command from its timeout.
      [2_000, 9_000, workers("followers", 2)],
      [2_000, 9_000, spike("followers", false, 2, 300)]
    ]
  },
  "a follower that catches up during a spike": {
    faults: [
      handlers,
      [2_000, 18_000, spike("leader", false, 75)],
      [2_000, 4_500, { _tag: "Isolate", node: "follower" }]
    ]
  },
  "a slow follower during a spike": {
    faults: [
      handlers,
      [2_000, 18_000, spike("leader", false, 75, 2_000)],
      [2_000, 18_000, { _tag: "SlowHandler", node: "follower", handlerMillis: 60 }]
    ]
  },
  "a follower that applies a fraction of the commands": {
    faults: [
      [2_000, 7_000, { _tag: "SlowHandler", node: "follower", handlerMillis: 120 }],
      [2_000, 7_000, spike("leader", false, 60)]
    ],
    config: { maxUncommittedBytes: 1_000, maxInflightEntries: 16 }
  },
  "pauses of all nodes": {
    faults: [
      [4_000, 4_600, { _tag: "CommonPause", laterMillis: [150, 0, 80] }],
      [5_200, 8_000, { _tag: "CommonPause", laterMillis: [0, 200, 100] }]
    ]
  },
  // When the leader returns, it may not hear of its successor at once, and must not trust its lease.
  "a pause of the leader": {
    faults: [
      [2_000, 5_000, { _tag: "Pause", node: "leader" }],
      [2_000, 5_300, { _tag: "Isolate", node: "leader" }],
      [3_200, 5_000, spike("leader", false, 5)]
    ],
    config: { leaseReads: true },
    clients: 4
  },
  "disks that get slow under a busy leader": {
    faults: [
      [0, 12_000, { _tag: "SlowHandler", node: "all", handlerMillis: 40 }],
      [4_000, 12_000, { _tag: "SlowDisk", node: "all", latencyMillis: 600 }],
      [3_000, 12_000, spike("follower", false, 75)]
    ]
  },
  "leases on slow disks": {
    faults: [
      [2_000, 16_000, { _tag: "Holders", at: "client", count: 20, ttlMillis: 10_000 }],
      [3_000, 16_000, workers("leader", 4, { everyMillis: 1_000 })],
      [5_000, 16_000, { _tag: "SlowDisk", node: "all", latencyMillis: 1_800 }]
    ]
  },
  "leases beside an import through a follower": {
    faults: [
      [2_000, 14_000, { _tag: "Holders", at: "follower", count: 200, ttlMillis: 10_000 }],
      [5_000, 14_000, anImport("follower", 24, 30_000)]
    ],
    mbitPerSecond: 5
  },
  "brief losses beside an import and many reads": {
    faults: [
      [2_000, 15_000, workers("follower", 100, { everyMillis: 1_000, writeBytes: 0 })],
      [2_000, 15_000, workers("followers", 8, { everyMillis: 640, writeBytes: 100_000 })],
      [4_900, 5_000, { _tag: "OneWay", from: "leader", to: "follower" }],
      [7_900, 8_200, { _tag: "Isolate", node: "follower" }]
    ],
    mbitPerSecond: 5
  },
  "slow small writes beside an import": {
    faults: [
      handlers,
      [2_000, 10_000, workers("leader", 32, { everyMillis: 500 })],
      [2_000, 10_000, anImport("leader", 4, 300_000)]
    ],
    mbitPerSecond: 5
  },
  "an import through the only follower": {
    faults: [
      [1_000, 1_000, { _tag: "Transfer", to: "n1" }],
      [1_500, 13_000, crash("n3")],
      [4_000, 13_000, anImport("follower", 16, 100_000)],
      [4_000, 13_000, workers("follower", 100, { everyMillis: 1_000 })],
      [4_000, 13_000, workers("follower", 1, { writeBytes: 0, everyMillis: 200 })]
    ],
    mbitPerSecond: 5
  },
  "an import with one slow follower": {
    faults: [
      [0, 0, { _tag: "SlowLink", one: "n1", other: "n3", delayMillis: 1, bytesPerSecond: 250_000 }],
      [1_000, 1_000, { _tag: "Transfer", to: "n1" }],
      [2_000, 18_000, anImport("leader", 32, 100_000)]
    ],
    mbitPerSecond: 10
  },
  "a follower that the majority needs, and that loses an append while it catches up": {
    faults: [...catchingUp, [11_500, 12_000, { _tag: "OneWay", from: "n1", to: "n2" }]],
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

export const planOf = (name: Name, seed: string = name): Plan => {
  const { clients = 2, config, faults, mbitPerSecond }: Conditions = conditions[name]
  const loaded = faults.filter((timed) => timed !== handlers)
  const durationMillis = Math.max(...loaded.map(([, untilMillis]) => untilMillis)) + 1_000
  const plan = DrawPlan.faultFreePlan(seed, {
    size: 3,
    clients,
    durationMillis,
    operationsPerSecond: 2 * clients
  })
  return {
    ...plan,
    checksProgress: true,
    requestTimeoutMillis: 2_000,
    network: { ...plan.network, ...(mbitPerSecond && { bytesPerSecond: 125_000 * mbitPerSecond }) },
    config: { ...plan.config, ...config },
    faults: faults.map(([atMillis, untilMillis, fault]) => ({
      atMillis,
      forMillis: Math.min(untilMillis, durationMillis) - atMillis,
      fault
    }))
  }
}
