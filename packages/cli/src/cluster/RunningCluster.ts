/**
 * The main loop of `effect-raft up`. It starts the dashboard and the nodes of a local cluster, and keeps
 * showing the state of each node.
 *
 * With `--restart`, a node that exits is started again. Without it, the node stays down, and `up` fails once
 * all nodes have exited. A node that was removed from the cluster is never started (see `Removals`).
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
import type { StartOptions } from "./NodeSpawn.ts"
import * as Ports from "./Ports.ts"
import * as Removals from "./Removals.ts"
import * as StatusBoard from "./StatusBoard.ts"

export interface UpOptions {
  readonly plan: ClusterPlan
  /** Whether to restart a node whenever its process has exited. */
  readonly restart: boolean
  readonly command: StartOptions["command"]
}

/** Runs the cluster until it is interrupted, or fails as described in {@link failWhenAllEnded}. */
export const run = (options: UpOptions) => LiveLines.use((lines) => supervise(options, lines))

/** `lines` redraws lines in place on a terminal. It is `undefined` if standard output cannot do that. */
const supervise = Effect.fnUntraced(function* (
  { plan, restart, command }: UpOptions,
  lines: LiveLines.LiveLines | undefined
) {
  // Finalizers run in reverse order, so this line is printed after the cluster has stopped, and "stopping"
  // before.
  yield* Effect.addFinalizer(() => Console.log("all nodes have stopped"))
  const scope = yield* Effect.scope
  const baseCluster = yield* Cluster.make(plan, command)
  const removals = yield* Removals.make(plan)
  const forkRestarter = (member: Cluster.Member) =>
    keepAlive(member, removals).pipe(
      Effect.annotateLogs({ fiber: `restarter of ${member.plan.id}` }),
      Effect.forkIn(scope)
    )
  // With `restart`, a node that the user adds on the dashboard gets a restarter too.
  const cluster: Cluster.Cluster = restart
    ? { ...baseCluster, add: (plan, node) => Effect.tap(baseCluster.add(plan, node), forkRestarter) }
    : baseCluster

  const faults = FaultActions.make(cluster, removals.has)
  // The dashboard starts before the welcome text is printed, so that the URL in that text already works.
  yield* FaultServer.start(cluster, faults)
  yield* printWelcome({
    ...cluster,
    plan: { ...plan, nodes: plan.nodes.filter(({ id }) => !removals.has(id)) }
  })
  yield* Effect.addFinalizer(() => Console.log("stopping"))

  for (const { plan: node, processState, start } of cluster.members) {
    // A removed node stays as the last run has left it.
    yield* removals.has(node.id)
      ? SubscriptionRef.set(processState, { _tag: "Ended", ending: { by: 0, lastOutput: "" } })
      : start
  }
  if (restart) {
    yield* Effect.forEach(cluster.members, forkRestarter)
    return yield* showStatus(cluster, removals, lines)
  }
  return yield* Effect.raceFirst(
    showStatus(cluster, removals, lines),
    failWhenAllEnded(cluster, faults.hasKilled)
  )
}, Effect.scoped)

/** Prints the nodes' URLs, and some things to try. */
const printWelcome = ({ hasProgram, plan }: Cluster.Cluster) =>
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

/**
 * Fails once all nodes have exited. It keeps waiting as long as `hasKilled` says that the user has killed a
 * node on the dashboard, because the user can start that node again there.
 */
const failWhenAllEnded = Effect.fnUntraced(function* (cluster: Cluster.Cluster, hasKilled: () => boolean) {
  // The nodes are awaited separately, so one may have been started again by the time the last one has exited.
  const isAnyUp = () =>
    cluster.members.some(({ processState }) => SubscriptionRef.getUnsafe(processState)._tag !== "Ended")
  do {
    yield* Effect.forEach(cluster.members, (member) => member.ended, { concurrency: "unbounded" })
    // Give the display time to show that the last node has exited.
    yield* Effect.sleep(StatusBoard.refreshMillis * 3)
  } while (hasKilled() || isAnyUp())
  return yield* fail(`all nodes have exited; their logs are ${cluster.plan.directory}/*.log`)
})

const minBackoffMillis = 1_000
const maxBackoffMillis = 30_000

/** A process that has run for longer than this was not crashing in a loop, so its exit resets the backoff. */
const stableRunMillis = 30_000

/**
 * Restarts the node whenever it exits. If it keeps exiting, the delay doubles: 1 s, 2 s, 4 s … up to 30 s.
 */
const keepAlive = Effect.fnUntraced(function* (member: Cluster.Member, removals: Removals.Removals) {
  let backoffMillis = minBackoffMillis
  while (true) {
    const startedMillis = yield* Monotonic.currentMillis
    yield* member.ended
    const aliveMillis = (yield* Monotonic.currentMillis) - startedMillis
    if (aliveMillis > stableRunMillis) backoffMillis = minBackoffMillis
    yield* Effect.sleep(backoffMillis)
    while (removals.has(member.plan.id)) yield* Effect.sleep(minBackoffMillis)
    backoffMillis = Math.min(backoffMillis * 2, maxBackoffMillis)
    yield* member.start
  }
})

/**
 * Shows the nodes' status until it is interrupted: as a board on a terminal, and otherwise as a line for each
 * change. It also tells `removals` what the nodes report.
 */
const showStatus = Effect.fnUntraced(function* (
  cluster: Cluster.Cluster,
  removals: Removals.Removals,
  lines: LiveLines.LiveLines | undefined
) {
  const currentViews = yield* StatusBoard.observe(cluster.members)
  const show = lines === undefined ? makeChangePrinter() : redrawBoard(lines, yield* Colours.forOutput)
  return yield* currentViews.pipe(
    Effect.tap(removals.update),
    Effect.flatMap((views) =>
      show(views.map((view) => ({ ...view, isRemoved: removals.has(view.plan.id) })))
    ),
    Effect.repeat(Schedule.spaced(StatusBoard.refreshMillis)),
    Effect.andThen(Effect.never),
    Effect.ensuring(lines?.leave ?? Effect.void)
  )
})

type Views = ReadonlyArray<StatusBoard.NodeView>

const redrawBoard = (lines: LiveLines.LiveLines, colours: Colours.Colours) => (views: Views) =>
  lines.show(StatusBoard.boardOf(views, colours))

/** Returns a function that prints the line of each node for which it differs from the one printed last. */
const makeChangePrinter = () => {
  const lastPrinted = new Map<string, string>()
  return Effect.fnUntraced(function* (views: Views) {
    for (const view of views) {
      const news = StatusBoard.newsOf(view)
      if (lastPrinted.get(view.plan.id) === news) continue
      lastPrinted.set(view.plan.id, news)
      yield* Console.log(news)
    }
  })
}
