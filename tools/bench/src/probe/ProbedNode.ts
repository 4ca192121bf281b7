/**
 * The process of a node of any machine: `node PROGRAM OPTIONS ADDRESS`. It answers the probe of its parent,
 * and exits with the parent. On SIGUSR2 it adds n3 at ADDRESS to the cluster.
 */
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as RaftNode from "@effect-raft/core/RaftNode"
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import * as Blocks from "./Blocks.ts"
import { PeerMessage } from "@effect-raft/core/unstable"

const options = JSON.parse(process.argv[2] ?? "") as NodeRaft.Options<never>
const newcomer = { nodeId: "n3", address: process.argv[3] ?? "" }
const blocks = Blocks.watch()

/** The indexes at which this node has computed a digest. */
const digests = new Set<number>()

/** The age and the CPU time of the process when the node had caught up, and when it was ready. */
const startTimes: Record<string, number> = {}

const noteTime = (name: "caughtUp" | "ready") => {
  const { system, user } = process.cpuUsage()
  startTimes[`${name}Seconds`] = process.uptime()
  startTimes[`${name}CpuSeconds`] = (system + user) / 1e6
}

const timeStart = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const schedule = Schedule.spaced("25 millis")
  yield* Effect.retry(node.catchUp, schedule)
  noteTime("caughtUp")
  yield* Effect.repeat(node.status, { until: ({ health }) => health.state === "Healthy", schedule })
  noteTime("ready")
})

const mapTransport = (transport: RaftTransport["Service"]): RaftTransport["Service"] => ({
  open: (endpointOptions) =>
    Effect.map(transport.open(endpointOptions), (endpoint) => ({
      ...endpoint,
      send: (to, message) => {
        const sent = message._tag === "ApplicationMessage" ? PeerMessage.decode(message.payload) : undefined
        if (sent?._tag === "StateDigest") digests.add(sent.index)
        return endpoint.send(to, message)
      }
    }))
})

const figures = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const { appliedIndex, role, term } = yield* node.status
  const metrics = yield* Metric.snapshot
  const count = (name: string) =>
    metrics.reduce(
      (sum, { id, state }) => sum + (id === name && "count" in state ? Number(state.count) : 0),
      0
    )
  return {
    ...blocks(),
    ...startTimes,
    heapMegabytes: process.memoryUsage().heapTotal / 1e6,
    bufferMegabytes: process.memoryUsage().arrayBuffers / 1e6,
    term,
    applied: appliedIndex,
    isLeader: Number(role === "Leader"),
    digests: digests.size,
    snapshots: count("raft_snapshot_duration_seconds"),
    installed: count("raft_snapshots_installed_total"),
    differences: count("raft_state_differences_total")
  }
})

export const run = (machine: StateMachine.Any) =>
  Effect.gen(function* () {
    const node = yield* RaftNode.RaftNode
    const runSync = Effect.runSyncWith(yield* Effect.context())
    process.on("message", () => process.send?.(runSync(figures(node))))
    const addLearner = node.changeMembership({ _tag: "AddLearner", ...newcomer, autoPromote: true })
    process.on("SIGUSR2", () => void Effect.runPromise(addLearner))
    process.on("disconnect", () => process.exit(0))
    yield* Effect.forkChild(timeStart(node))
    // Loading the modules was a block before the node ran.
    yield* Effect.sleep(5)
    blocks()
    return yield* node.failure
  }).pipe(Effect.provide(NodeRaft.layer(machine, { ...options, mapTransport })), NodeRuntime.runMain)
