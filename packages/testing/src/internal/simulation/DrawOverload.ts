/**
 * Derives plans in which a cluster is overloaded or slow, and not broken.
 *
 * A _scenario_ does one such thing to a cluster that is otherwise healthy, so the plan can say how well the
 * cluster must serve during it and after it. Among other faults nothing like that is certain, and a run
 * checks only safety and liveness.
 */
import { NodeId } from "@effect-raft/core/Identity"
import { makeRng, type Rng } from "../Rng.ts"
import type { Expectation, Fault, Plan, ScheduledExpectation, ScheduledFault } from "./Plan.ts"

/** What a scenario adds to a healthy plan. */
interface Script extends Pick<Plan, "faults"> {
  readonly expectations: ReadonlyArray<ScheduledExpectation>
  /** When the overload has ended. */
  readonly endMillis: number
  readonly config?: Partial<Plan["config"]>
}

/** The first leader is elected by then. */
const startMillis = 1_500

/** How soon after the end of an overload all must be normal, and for how long that is checked. */
const recoveryMillis = 3_000
const normalMillis = 1_500

/** The share of its capacity that an overloaded cluster must answer in time. */
const leastGoodput = 0.6

const during = (atMillis: number, untilMillis: number, fault: Fault): ScheduledFault => ({
  atMillis,
  forMillis: untilMillis - atMillis,
  fault
})

const expect = (atMillis: number, untilMillis: number, expectation: Expectation): ScheduledExpectation => ({
  atMillis,
  forMillis: untilMillis - atMillis,
  expectation
})

const noElection = (endMillis: number) =>
  expect(startMillis, endMillis + recoveryMillis, { _tag: "NoElection" })

type Rush = Extract<Fault, { readonly _tag: "Rush" }>

/** Callers arrive at two or three times the rate that the handlers allow. */
const rush =
  (at: Rush["at"], hasSessions: boolean) =>
  (rng: Rng): Script => {
    // A forwarded command waits for a handler at each step, so a caller must wait for some dozens of them.
    const [handlerMillis, timeoutMillis] = rng.oneOf([
      [20, 1_000],
      [20, 2_000],
      [40, 2_000]
    ] as const)
    const capacity = 1_000 / handlerMillis
    const perSecond = rng.oneOf([2, 3, 3]) * capacity
    // Any queue answers its first callers, so the goodput counts from when those would have given up.
    const steadyMillis = startMillis + 1.5 * timeoutMillis
    const endMillis = steadyMillis + 4_000
    return {
      endMillis,
      faults: [
        withHandlers(endMillis + recoveryMillis + normalMillis, handlerMillis),
        during(startMillis, endMillis, { _tag: "Holders", at, count: 30, withinMillis: 600 }),
        during(startMillis, endMillis, { _tag: "Rush", at, hasSessions, perSecond, timeoutMillis })
      ],
      expectations: [
        noElection(endMillis),
        expect(steadyMillis, endMillis, { _tag: "Goodput", perSecond: leastGoodput * capacity }),
        expect(steadyMillis, steadyMillis + 1_000, { _tag: "TimersRun" })
      ]
    }
  }

const withHandlers = (untilMillis: number, handlerMillis: number): ScheduledFault =>
  during(0, untilMillis, { _tag: "SlowHandler", node: "all", handlerMillis })

/**
 * Callers without a deadline at every entry point, who wait for longer than the request timeout, and a few
 * others who keep giving up.
 */
const mixedCallers = (rng: Rng): Script => {
  const untilMillis = startMillis + 8_000
  const workers = (
    at: Rush["at"],
    hasSessions: boolean,
    count: number,
    timeoutMillis: number | null = null
  ) => during(startMillis, untilMillis, { _tag: "Workers", at, hasSessions, count, timeoutMillis })
  const anywhere = () => rng.oneOf(["leader", "followers", "client"] as const)
  const endMillis = untilMillis + 4_000
  return {
    endMillis,
    faults: [
      withHandlers(endMillis, 20),
      workers("leader", false, rng.within([60, 100])),
      workers("client", true, rng.within([40, 70])),
      // Nothing but the leader's notices keeps a single forwarded command from its timeout.
      workers("followers", rng.happens(0.25), 2),
      ...[10, 300, rng.within([1_000, 3_000])].map((timeoutMillis) =>
        workers(anywhere(), rng.happens(0.5), 2, timeoutMillis)
      )
    ],
    expectations: [noElection(endMillis)]
  }
}

/**
 * During a long load spike, a follower is cut off for a while. It must catch up if it is as fast as the
 * others, and else be left behind.
 */
const followerInRush =
  (isSlow: boolean) =>
  (rng: Rng): Script => {
    const backMillis = startMillis + rng.within([2_000, 3_000])
    const endMillis = backMillis + 13_000
    const rushing = during(startMillis, endMillis, lightRush("leader", 75))
    const lagging = isSlow
      ? during(startMillis, endMillis, {
          _tag: "SlowHandler",
          node: "follower",
          handlerMillis: rng.oneOf([26, 40])
        })
      : during(startMillis, backMillis, { _tag: "Isolate", node: "follower" })
    return {
      endMillis: endMillis + (isSlow ? 2_000 : 0),
      faults: [withHandlers(endMillis, 20), rushing, lagging],
      expectations: [
        noElection(endMillis),
        expect(endMillis - 3_000, endMillis, { _tag: "Goodput", perSecond: 0.7 * 50 }),
        ...(isSlow ? [] : [expect(endMillis - 1_000, endMillis, { _tag: "CaughtUp" })])
      ]
    }
  }

/** A pause of the host, from which the nodes return one after the other. */
const commonPause = (rng: Rng, size: number, spreadMillis: number): Fault => ({
  _tag: "CommonPause",
  laterMillis: Array.from({ length: size }, () => rng.within([0, spreadMillis]))
})

const commonPauses = (rng: Rng, size: number): Script => {
  const faults: Array<ScheduledFault> = []
  let atMillis = startMillis
  while (faults.length < 6) {
    const forMillis = rng.within(rng.oneOf([[300, 700] as const, [700, 4_000] as const]))
    faults.push({ atMillis, forMillis, fault: commonPause(rng, size, 200) })
    atMillis += forMillis + rng.within([400, 800])
  }
  return { faults, endMillis: atMillis, expectations: [noElection(atMillis)] }
}

/**
 * The others replace a paused leader. When it returns it may not hear of that at once, and must not trust its
 * lease.
 */
const pausedLeader = (rng: Rng): Script => {
  const faults: Array<ScheduledFault> = []
  const expectations: Array<ScheduledExpectation> = []
  let atMillis = startMillis
  while (expectations.length < 3) {
    const untilMillis = atMillis + rng.within([2_500, 3_500])
    faults.push(
      during(atMillis, untilMillis, { _tag: "Pause", node: "leader" }),
      during(atMillis, untilMillis + rng.oneOf([0, 300]), { _tag: "Isolate", node: "leader" }),
      during(atMillis + 1_200, untilMillis, lightRush("leader", 5))
    )
    expectations.push(expect(atMillis + 1_200, untilMillis, { _tag: "Goodput", perSecond: 3 }))
    atMillis = untilMillis + rng.within([600, 1_200])
  }
  return { faults, expectations, endMillis: atMillis, config: { leaseReads: true } }
}

/**
 * Callers that the cluster has the capacity for. Unlike the plan's clients, they are not held up by a slow
 * node.
 */
const lightRush = (at: Rush["at"], perSecond: number, timeoutMillis = 1_000): Fault => ({
  _tag: "Rush",
  at,
  hasSessions: false,
  perSecond,
  timeoutMillis
})

/** All disks become slower than the election timeout, as when they share a busy device. */
const slowDisks = (rng: Rng): Script => {
  const latencyMillis = rng.oneOf([600, 900])
  const endMillis = startMillis + 8_000
  return {
    endMillis,
    faults: [
      during(startMillis, endMillis, { _tag: "SlowDisk", node: "all", latencyMillis }),
      during(startMillis, endMillis, lightRush("leader", 10, 3_000))
    ],
    expectations: [
      noElection(endMillis),
      expect(startMillis + 3_000, endMillis, { _tag: "Goodput", perSecond: leastGoodput * 10 })
    ]
  }
}

/** One follower applies a fraction of what the others commit. */
const slowFollower = (rng: Rng): Script => {
  const maxUncommittedBytes = 1_000
  const endMillis = startMillis + 5_000
  return {
    endMillis,
    faults: [
      during(startMillis, endMillis, {
        _tag: "SlowHandler",
        node: "follower",
        handlerMillis: rng.oneOf([60, 120])
      }),
      during(startMillis, endMillis, lightRush("leader", 60))
    ],
    expectations: [
      noElection(endMillis),
      expect(startMillis, endMillis, { _tag: "Goodput", perSecond: 0.9 * 60 }),
      expect(startMillis, endMillis, { _tag: "BoundedMemory", unappliedBytes: 2 * maxUncommittedBytes })
    ],
    config: { maxUncommittedBytes, maxInflightEntries: 16, snapshotEveryEntries: rng.oneOf([50, 1_000_000]) }
  }
}

const scripts = {
  "a rush at the leader": rush("leader", false),
  "a rush at the leader, with a session": rush("leader", true),
  "a rush at the followers": rush("followers", false),
  "a rush at the followers, with sessions": rush("followers", true),
  "a rush of a remote client": rush("client", false),
  "a rush of a remote client, with a session": rush("client", true),
  "patient and impatient callers": mixedCallers,
  "a rush in which a follower catches up": followerInRush(false),
  "a rush with a slow follower": followerInRush(true),
  "pauses of all nodes": commonPauses,
  "pauses of the leader": pausedLeader,
  "slow disks": slowDisks,
  "a slow follower": slowFollower
} satisfies Record<string, (rng: Rng, size: number) => Script>

export type Scenario = keyof typeof scripts

export const scenarios = Object.keys(scripts) as ReadonlyArray<Scenario>

/**
 * Adds a scenario to a plan without faults that has at least three nodes. The scenario decides its duration
 * and its load.
 */
export const withScenario = (healthy: Plan, scenario: Scenario): Plan => {
  const rng = makeRng(`${healthy.seed}/scenario`)
  const { config, endMillis, expectations, faults } = scripts[scenario](rng, healthy.size)
  const durationMillis = endMillis + recoveryMillis + normalMillis
  const normal = expect(endMillis + recoveryMillis, durationMillis, {
    _tag: "NormalService",
    withinMillis: 400
  })
  return {
    ...healthy,
    durationMillis,
    clients: 4,
    operationsPerSecond: 10,
    requestTimeoutMillis: 2_000,
    interleave: rng.happens(0.5),
    // A SQL machine waits for a commit after each slow handler, so longer delays would lower its capacity.
    network: { ...healthy.network, delayMillis: rng.oneOf([[1, 1] as const, [0, 4] as const]) },
    config: { ...healthy.config, leaseReads: rng.happens(0.5), ...config },
    diskMillis: Array<number>(healthy.size).fill(rng.oneOf([0, 2])),
    faults,
    expectations: [...expectations, normal]
  }
}

/** Adds load spikes, slow handlers, slow disks and common pauses to a plan with other faults. */
export const amongFaults = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/overload`)
  const node = () =>
    rng.oneOf(["all", "all", "leader", NodeId.make(`n${rng.within([1, plan.size])}`)] as const)
  const added: Array<ScheduledFault> = []
  const add = (atMillis: number, longestMillis: number, fault: Fault) =>
    added.push({ atMillis, forMillis: rng.within([longestMillis / 4, longestMillis]), fault })
  for (let at = rng.within([500, 2_000]); at < plan.durationMillis; at += rng.within([2_000, 6_000])) {
    add(at, 6_000, { _tag: "SlowHandler", node: node(), handlerMillis: rng.oneOf([20, 50, 200]) })
    add(at, 3_000, {
      _tag: "Rush",
      at: rng.oneOf(["leader", "followers", "client"] as const),
      hasSessions: rng.happens(0.5),
      perSecond: rng.oneOf([30, 100]),
      timeoutMillis: rng.oneOf([100, 500, 2_000, 5_000])
    })
    if (rng.happens(0.5)) add(at + rng.within([0, 2_000]), 2_000, commonPause(rng, plan.size, 800))
    if (rng.happens(0.3))
      add(at + rng.within([0, 2_000]), 4_000, {
        _tag: "SlowDisk",
        node: node(),
        latencyMillis: rng.within([300, 1_500])
      })
  }
  return {
    ...plan,
    config: { ...plan.config, ...(rng.happens(0.5) && { maxUncommittedBytes: rng.oneOf([500, 5_000]) }) },
    faults: [...plan.faults, ...added].sort((one, other) => one.atMillis - other.atMillis)
  }
}
