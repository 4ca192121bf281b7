/**
 * How long writes fail when the leader dies: it is killed, or frozen, while 16 clients write, and a further
 * write is tried every two milliseconds whatever became of those before. The figure is the longest time
 * between two acknowledged writes.
 *
 * Once with the defaults of both systems, once with the same election timeout and heartbeat.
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
import { BenchFailed, inTurns, isChosen } from "../Scenario.ts"
import type { Scenario, Variant } from "../Scenario.ts"

const clients = 16
const paceMillis = 2
const valueBytes = 256
const keys = 1000
const warmUpSeconds = 1
/** Longer than any of the systems needs. */
const seconds = 5
/** The leader goes so long after the warm-up. */
const strikeAfterMillis = 1000
/** A server that has come back replays its log and catches up, which must not slow the next trial. */
const catchUpMillis = 4000

const equalTiming = { heartbeatMillis: 10, electionMillis: 100 }
/** The default `stallTimeout` of our client would take longer than such an election. */
const equalClient = { stallTimeoutMillis: 50 }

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
    const timings = [
      { name: "defaults", timing: {}, client: {} },
      { name: "heartbeat 10 ms, election 100 ms", timing: { timing: equalTiming }, client: equalClient }
    ]
    for (const { client, name, timing } of timings) {
      const cases = blows.map((blow) => ({ blow, timing: name })).filter((one) => isChosen(bench, one))
      if (cases.length === 0) continue
      yield* Effect.scoped(
        Effect.gen(function* () {
          const clusters = yield* startClusters(NodePath.join(bench.directory, name), timing)
          const variants = cases.flatMap((one) => clusters.map((cluster) => variantOf(cluster, one, client)))
          yield* inTurns(bench, variants)
        })
      )
    }
  })
}

/** Our cluster and etcd's, if it is installed, running. */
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

export const variantOf = (
  cluster: Cluster,
  { blow, timing }: { readonly blow: Blow; readonly timing: string },
  client: Pick<LoadSpec, "stallTimeoutMillis"> = {}
): Variant<BenchFailed, never> => ({
  subject: cluster.subject,
  case: { blow, timing },
  measure: Effect.gen(function* () {
    const { addressOf, leader, members, protocol } = cluster
    const victim = yield* leader
    const others = members.filter((member) => member !== victim)
    let isStruck = false
    const generate = yield* LoadRun.start()
    const { figures } = yield* generate(
      {
        ...client,
        protocol,
        // A client that had asked the victim alone could not go elsewhere; and etcd passes writes on.
        endpoints: [...others, victim].map(addressOf),
        operation: "put",
        clients,
        paceMillis,
        valueBytes,
        keys,
        seconds,
        warmUpSeconds
      },
      () => {
        setTimeout(() => {
          isStruck = true
          strike(victim, blow)
        }, strikeAfterMillis)
      }
    )
    if (!isStruck) return yield* new BenchFailed({ message: "The load ended before the leader was struck" })
    yield* revive(victim, blow)
    yield* Effect.sleep(catchUpMillis)
    yield* leader
    return figures
  }).pipe(Effect.scoped)
})

const strike = (victim: Member, blow: Blow): void => {
  if (blow === "SIGSTOP") victim.freeze(true)
  else process.kill(victim.pid(), "SIGKILL")
}

const revive = (victim: Member, blow: Blow): Effect.Effect<void, BenchFailed> =>
  blow === "SIGSTOP" ? Effect.sync(() => victim.freeze(false)) : victim.start
