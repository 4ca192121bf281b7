/**
 * The scenario `failover`, which measures how long nobody can write when the leader fails. The scenario
 * `compare` uses the same measurement.
 *
 * In each trial, the leader is killed or frozen while clients write. The main figure is the longest time
 * between two acknowledged writes. Afterwards the old leader is brought back, so that the next trial can use
 * the same cluster.
 *
 * Our store is measured beside etcd, if that is installed: once with the defaults of each system, and once
 * with the same heartbeat interval and election timeout for both.
 */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import type { Cluster } from "../cluster/Cluster.ts"
import { startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import type { Member } from "../cluster/Member.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type { LoadSpec } from "../load/LoadSpec.ts"
import { BenchFailed, measureInTurns, isChosen } from "../Scenario.ts"
import type { Scenario, Variant } from "../Scenario.ts"
import * as Waiting from "../Waiting.ts"

/** Each client waits for its write before it sends the next one. */
const clients = 16
/**
 * All clients may be stuck in a write to the failed leader. So an extra write begins at this interval,
 * whatever has become of the earlier ones, to notice the moment at which writes succeed again.
 */
const paceMillis = 2
const valueBytes = 256
const keys = 1000
const warmUpSeconds = 1
/** How long the load lasts after its warm-up. This is longer than any of the systems needs for a failover. */
const loadSeconds = 5
/** The time from the end of the warm-up to the leader's failure. */
const failAfterMillis = 1000

/** The settings that are compared. `name` goes into the field `timing` of the case. */
const timings = [
  { name: "defaults", serverOptions: {}, clientOptions: {} },
  {
    name: "heartbeat 10 ms, election 100 ms, stallTimeout 50 ms",
    serverOptions: { timing: { heartbeatMillis: 10, electionMillis: 100 } },
    // With its default `stallTimeout`, our client would wait for a silent leader longer than the election
    // takes.
    clientOptions: { stallTimeoutMillis: 50 }
  }
]

/**
 * A "blow" is the way in which the leader fails, and the name of that field in the recorded cases. `kill -9`
 * closes the leader's connections, which its peers can notice at once. SIGSTOP leaves them open, so that only
 * a timeout reveals the failure.
 */
const blows = ["kill -9", "SIGSTOP"] as const
type Blow = (typeof blows)[number]

export const failover: Scenario = {
  name: "failover",
  summary: "time without an acknowledged write when the leader is killed or frozen under load",
  layout: {
    baseline: "etcd",
    columns: [
      { figure: "longestGapMillis", title: "without a write ms", decimals: 0, ratio: true },
      { figure: "perSecond", title: "writes/s", decimals: 0 },
      { figure: "failed", title: "failed", decimals: 0 }
    ]
  },
  run: Effect.fnUntraced(function* (bench) {
    for (const { clientOptions, name, serverOptions } of timings) {
      const cases = blows
        .map((blow) => ({ blow, timing: name }))
        .filter((measured) => isChosen(bench, measured))
      if (cases.length === 0) continue
      // The scope stops these servers before those of the next timing start.
      yield* Effect.scoped(
        Effect.gen(function* () {
          const clusters = yield* startClusters(NodePath.join(bench.directory, name), serverOptions)
          const variants = cases.flatMap((measured) =>
            clusters.map((cluster) => makeTrial(cluster, measured, clientOptions))
          )
          yield* measureInTurns(bench, variants)
        })
      )
    }
  })
}

/** Starts our cluster, and one of etcd if that is installed. */
const startClusters = Effect.fnUntraced(function* (
  directory: string,
  options: { readonly timing?: EtcdCluster.Timing }
) {
  const ours = yield* RaftCluster.make({
    directory: NodePath.join(directory, "ours"),
    size: 3,
    ...options
  })
  const etcd = (yield* EtcdVersion.isInstalled)
    ? [yield* EtcdCluster.make({ directory: NodePath.join(directory, "etcd"), size: 3, ...options })]
    : []
  const clusters: ReadonlyArray<Cluster> = [...etcd, ours.native]
  yield* Effect.forEach(clusters, startAll, { discard: true })
  return clusters
})

/**
 * Describes the trial of one case on a running cluster, in the form that `measureInTurns` repeats in each
 * round. `timing` only labels the case; the cluster must have been started with those settings.
 */
export const makeTrial = (
  cluster: Cluster,
  { blow, timing }: { readonly blow: Blow; readonly timing: string },
  clientOptions: ClientOptions = {}
): Variant<BenchFailed, never> => ({
  subject: cluster.subject,
  case: { blow, timing },
  measure: runTrial(cluster, blow, clientOptions)
})

type ClientOptions = Pick<LoadSpec, "stallTimeoutMillis">

/** Makes the current leader fail under load, repairs the cluster, and returns the figures of the load. */
const runTrial = Effect.fnUntraced(function* (cluster: Cluster, blow: Blow, clientOptions: ClientOptions) {
  const oldLeader = yield* cluster.leader
  const followers = cluster.members.filter((member) => member !== oldLeader)
  const load: LoadSpec = {
    ...clientOptions,
    protocol: cluster.protocol,
    // The clients need the followers' addresses, to have somewhere to go when the leader fails. They can even
    // start at a follower, because etcd forwards writes, and our client finds the leader by itself.
    endpoints: [...followers, oldLeader].map(cluster.addressOf),
    operation: "put",
    clients,
    paceMillis,
    valueBytes,
    keys,
    seconds: loadSeconds,
    warmUpSeconds
  }

  let hasLeaderFailed = false
  const onWarmedUp = () => {
    setTimeout(() => {
      hasLeaderFailed = true
      killOrFreeze(oldLeader, blow)
    }, failAfterMillis)
  }
  const generate = yield* LoadRun.start()
  const { figures } = yield* generate(load, onWarmedUp)
  if (!hasLeaderFailed)
    return yield* new BenchFailed({ message: "The load ended before the leader was struck" })

  // Leave a complete cluster with a leader for the next trial. The old leader replays its log and catches up,
  // which must not slow that trial.
  yield* revive(oldLeader, blow)
  yield* Waiting.untilIdle(cluster.members.map(({ pid }) => pid()))
  yield* cluster.leader
  return figures
}, Effect.scoped)

const killOrFreeze = (member: Member, blow: Blow): void => {
  if (blow === "SIGSTOP") member.freeze(true)
  else process.kill(member.pid(), "SIGKILL")
}

/** Resumes a frozen member, or restarts a killed one. */
const revive = (member: Member, blow: Blow): Effect.Effect<void, BenchFailed> =>
  blow === "SIGSTOP" ? Effect.sync(() => member.freeze(false)) : member.start
