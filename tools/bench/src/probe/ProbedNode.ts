/**
 * Runs a Raft node as a child process that a benchmark can inspect. A program such as `large/SeatsProcess.ts`
 * calls {@link run} with its state machine, and is started as `node PROGRAM OPTIONS [ADDRESS]`, where OPTIONS
 * is the JSON of `NodeRaft.Options`.
 *
 * - Any IPC message from the parent is a _probe_, which the process answers with its current figures. The
 *   parent's side of this is `probe` in `cluster/Member.ts`.
 * - On SIGUSR2, the node adds n3, at ADDRESS, as a learner that is promoted once it has caught up.
 * - The process exits when its parent is gone, or when the node fails.
 */
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as RaftNode from "@effect-raft/core/RaftNode"
import type * as StateMachine from "@effect-raft/core/StateMachine"
import { PeerMessage } from "@effect-raft/core/unstable"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import * as Blocks from "./Blocks.ts"

const options = JSON.parse(process.argv[2] ?? "") as NodeRaft.Options<never>
const newcomer = { nodeId: "n3", address: process.argv[3] ?? "" }
const takeBlockFigures = Blocks.watch()

/**
 * The log indexes for which this node has sent a _digest_ to a peer. A digest is a hash of the state, with
 * which nodes check that their states are equal.
 */
const digestIndexes = new Set<number>()

/**
 * How long the start has taken, by the clock and in CPU time. It gets `caughtUpSeconds` and
 * `caughtUpCpuSeconds` when the node has caught up, and `readySeconds` and `readyCpuSeconds` when it is
 * healthy.
 */
const startTimes: Record<string, number> = {}

const recordMilestone = (name: "caughtUp" | "ready") => {
  const { system, user } = process.cpuUsage()
  startTimes[`${name}Seconds`] = process.uptime()
  startTimes[`${name}CpuSeconds`] = (system + user) / 1e6
}

const recordStartTimes = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const schedule = Schedule.spaced("25 millis")
  yield* Effect.retry(node.catchUp, schedule)
  recordMilestone("caughtUp")
  yield* Effect.repeat(node.status, { until: ({ health }) => health.state === "Healthy", schedule })
  recordMilestone("ready")
})

/** Wraps the node's transport, to fill `digestIndexes` from the messages that it sends. */
const recordDigests = (transport: RaftTransport["Service"]): RaftTransport["Service"] => ({
  open: (endpointOptions) =>
    Effect.map(transport.open(endpointOptions), (endpoint) => ({
      ...endpoint,
      send: (to, message) => {
        const sent = message._tag === "ApplicationMessage" ? PeerMessage.decode(message.payload) : undefined
        if (sent?._tag === "StateDigest") digestIndexes.add(sent.index)
        return endpoint.send(to, message)
      }
    }))
})

/** The answer to a probe. The blocks of the event loop are those since the previous probe. */
const readFigures = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const { appliedIndex, role, term } = yield* node.status
  const metrics = yield* Metric.snapshot
  /** The total of a counter, or the number of a histogram's observations, summed over all its labels. */
  const countOf = (metricName: string) => {
    let sum = 0
    for (const { id, state } of metrics) {
      if (id === metricName && "count" in state) sum += Number(state.count)
    }
    return sum
  }
  return {
    ...takeBlockFigures(),
    ...startTimes,
    heapMegabytes: process.memoryUsage().heapTotal / 1e6,
    bufferMegabytes: process.memoryUsage().arrayBuffers / 1e6,
    term,
    applied: appliedIndex,
    isLeader: Number(role === "Leader"),
    digests: digestIndexes.size,
    // The snapshots that this node has written, and those that it has installed from a leader.
    snapshots: countOf("raft_snapshot_duration_seconds"),
    installed: countOf("raft_snapshots_installed_total"),
    // How often a peer's state has differed from this node's.
    differences: countOf("raft_state_differences_total")
  }
})

/** Runs a node of `machine` as the main program of this process. */
export const run = (machine: StateMachine.Any) =>
  Effect.gen(function* () {
    const node = yield* RaftNode.RaftNode
    const runSync = Effect.runSyncWith(yield* Effect.context())
    process.on("message", () => process.send?.(runSync(readFigures(node))))
    const addLearner = node.changeMembership({ _tag: "AddLearner", ...newcomer, autoPromote: true })
    process.on("SIGUSR2", () => {
      // If this fails, the unhandled rejection ends the process.
      void Effect.runPromise(addLearner)
    })
    process.on("disconnect", () => process.exit(0))
    yield* Effect.forkChild(recordStartTimes(node))

    // Loading the modules has blocked the event loop before the node ran, which should not count. Give the
    // timer of `Blocks` time to record that block, and then discard the figures.
    yield* Effect.sleep(5)
    takeBlockFigures()
    return yield* node.failure
  }).pipe(
    Effect.provide(NodeRaft.layer(machine, { ...options, mapTransport: recordDigests })),
    NodeRuntime.runMain
  )
