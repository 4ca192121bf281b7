/**
 * Runs a local cluster, shows the state of each node, and restarts nodes that have ended if `--restart` is
 * given.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as Colours from "../output/Colours.ts"
import { fail } from "../ExitCode.ts"
import * as LiveLines from "../output/LiveLines.ts"
import * as FaultActions from "../faults/FaultActions.ts"
import * as FaultServer from "../faults/FaultServer.ts"
import * as Cluster from "./Cluster.ts"
import type { ClusterPlan } from "./ClusterPlan.ts"
import type * as NodeProcess from "./NodeProcess.ts"
import * as Ports from "./Ports.ts"
import * as StatusBoard from "./StatusBoard.ts"

export interface UpOptions {
  readonly plan: ClusterPlan
  /** Restart a node that has ended. */
  readonly restart: boolean
  readonly command: NodeProcess.StartOptions["command"]
}

/** Runs until it is interrupted; fails when all nodes have exited. */
export const run = (options: UpOptions) => LiveLines.use((lines) => supervise(options, lines))

const supervise = Effect.fnUntraced(function* (
  { plan, restart, command }: UpOptions,
  lines: LiveLines.LiveLines | undefined
) {
  yield* Effect.addFinalizer(() => Console.log("all nodes have stopped"))
  const scope = yield* Effect.scope
  const begun = yield* Cluster.make(plan, command)
  const restarted = (member: Cluster.Member) =>
    keepAlive(member).pipe(
      Effect.annotateLogs({ fiber: `restarter of ${member.plan.id}` }),
      Effect.forkIn(scope)
    )
  const cluster: Cluster.Cluster = restart
    ? { ...begun, add: (plan, node) => Effect.tap(begun.add(plan, node), restarted) }
    : begun
  const faults = FaultActions.make(cluster)
  yield* FaultServer.start(cluster, faults)
  // Not before the dashboard answers at the URL in it.
  yield* introduce(cluster)
  yield* Effect.addFinalizer(() => Console.log("stopping"))
  for (const member of cluster.members) yield* member.start
  if (restart) {
    yield* Effect.forEach(cluster.members, restarted)
    return yield* watch(cluster, lines)
  }
  return yield* Effect.raceFirst(watch(cluster, lines), allEnded(cluster, faults.hasKilled))
}, Effect.scoped)

const introduce = ({ hasProgram, plan }: Cluster.Cluster) =>
  Console.log(
    [
      `cluster ${plan.clusterName}: ${plan.nodes.length} nodes, data and logs in ${plan.directory}`,
      ...plan.nodes.map((node) => `  ${node.id}  ${node.url}`),
      ...(hasProgram
        ? [`your program:    ${plan.nodes.map(({ etcd }) => Ports.urlOf(etcd)).join("  ")}`]
        : [
            `write and read:  curl -X PUT --data-binary hello ${plan.nodes[0]?.url}/kv/greeting`,
            `                 curl ${plan.nodes.at(-1)?.url}/kv/greeting`,
            `                 etcdctl --endpoints ${plan.nodes.map(({ etcd }) => Ports.urlOf(etcd)).join(",")} get greeting`
          ]),
      `in a browser:    ${Ports.urlOf(plan.dashboard)} shows the cluster, and has buttons to break it`,
      `Ctrl-C stops all nodes`,
      ""
    ].join("\n")
  )

/** Nodes that were killed on the dashboard can be started there again. */
const allEnded = Effect.fnUntraced(function* (cluster: Cluster.Cluster, hasKilled: () => boolean) {
  // Each may have ended at another time, and have been started again since.
  const isAnyUp = () =>
    cluster.members.some(({ processState }) => SubscriptionRef.getUnsafe(processState)._tag !== "Ended")
  do {
    yield* Effect.forEach(cluster.members, (member) => member.ended, { concurrency: "unbounded" })
    // Until the end of the last node is shown.
    yield* Effect.sleep(StatusBoard.refreshMillis * 3)
  } while (hasKilled() || isAnyUp())
  return yield* fail(`all nodes have exited; their logs are ${cluster.plan.directory}/*.log`)
})

/** The pause before a restart grows if a node has exited sooner than this after its start. */
const soonMillis = 30_000

/** Restarts the node whenever it ends, after 1 s, 2 s, 4 s … up to 30 s. */
const keepAlive = Effect.fnUntraced(function* (member: Cluster.Member) {
  let backoffMillis = 1_000
  while (true) {
    const startedMillis = yield* Monotonic.currentMillis
    yield* member.ended
    const aliveMillis = (yield* Monotonic.currentMillis) - startedMillis
    if (aliveMillis > soonMillis) backoffMillis = 1_000
    yield* Effect.sleep(backoffMillis)
    backoffMillis = Math.min(backoffMillis * 2, 30_000)
    yield* member.start
  }
})

const watch = Effect.fnUntraced(function* (cluster: Cluster.Cluster, lines: LiveLines.LiveLines | undefined) {
  const views = yield* StatusBoard.observe(cluster.members)
  const show = lines === undefined ? lineByLine() : inPlace(lines, yield* Colours.forOutput)
  return yield* views.pipe(
    Effect.flatMap(show),
    Effect.repeat(Schedule.spaced(StatusBoard.refreshMillis)),
    Effect.andThen(Effect.never),
    Effect.ensuring(lines?.leave ?? Effect.void)
  )
})

type Views = ReadonlyArray<StatusBoard.NodeView>

const inPlace = (lines: LiveLines.LiveLines, colours: Colours.Colours) => (views: Views) =>
  lines.show(StatusBoard.boardOf(views, colours))

/** Prints a node's line when it has changed. */
const lineByLine = () => {
  const told = new Map<string, string>()
  return Effect.fnUntraced(function* (views: Views) {
    for (const view of views) {
      const news = StatusBoard.newsOf(view)
      if (told.get(view.plan.id) === news) continue
      told.set(view.plan.id, news)
      yield* Console.log(news)
    }
  })
}
