/**
 * Simulated runs in which large commands on slow links keep a leader in office after it has been replaced.
 * Such a leader must not answer reads.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { Shelf } from "../planted/Shelf.ts"
import { workload } from "../planted/ShelfWorkload.ts"

const durationMillis = 5_000

const linkBytesPerSecond = 150_000

/** The range of a large command's size. Such a command occupies a link for about 0.3 to 2.7 seconds. */
const largeCommandBytes = [40_000, 400_000] as const

/**
 * Draws a plan in which the leader n1 is _muted_: for three seconds, all its messages are lost, and it hears
 * only from n2. Meanwhile n2 and n3 elect a successor. If n2 is forwarding a large command to n1, the
 * arriving bytes keep n1 in office, and the news of the successor waits behind them.
 */
const drawMutedLeader = (seed: number): Plan => {
  const rng = makeRng(`${seed}/muted leader`)
  const plan = DrawPlan.faultFreePlan(String(seed), { durationMillis, size: 3, clients: 6 })
  const mutedAtMillis = rng.within([1_000, 1_500])
  const loseMessages = (from: string, to: string): ScheduledFault => ({
    atMillis: mutedAtMillis,
    forMillis: 3_000,
    fault: { _tag: "OneWay", from, to }
  })
  return {
    ...plan,
    // Clients give up quickly, so that they keep sending requests while n1 is muted.
    requestTimeoutMillis: 100,
    // The nodes are not told of broken connections.
    notifyLost: false,
    network: { ...plan.network, bytesPerSecond: linkBytesPerSecond },
    config: { ...plan.config, leaseReads: rng.happens(0.5) },
    faults: [
      // n1 becomes the leader shortly before it is muted.
      { atMillis: 800, forMillis: 0, fault: { _tag: "Transfer", to: "n1" } },
      loseMessages("n1", "n2"),
      loseMessages("n1", "n3"),
      loseMessages("n3", "n1")
    ]
  }
}

/**
 * Simulates `Shelf` with its usual clients, who also send up to about one large command a second. That
 * command is a compare-and-set whose long `expected` text never matches, so the state and the replies stay
 * small.
 */
export const run = (seed: number, trace: boolean) => {
  const plan = drawMutedLeader(seed)
  const next: typeof workload.next = (turn) =>
    turn.rng.happens(1 / plan.operationsPerSecond)
      ? { _tag: "Cas", key: "large", expected: "x".repeat(turn.rng.within(largeCommandBytes)), value: "" }
      : workload.next(turn)
  const { counters, failure } = Simulation.run(Shelf, { ...workload, next }, plan, { trace })
  // A long message arrives in parts. These count the parts that a node took as contact with their sender.
  const { partsAtFollowers, partsAtLeaders } = counters
  return { failure, reached: { partsAtFollowers, partsAtLeaders } }
}
