/** Three nodes with several groups of `Store`, and an exactly-once client that routes by key. */
import * as Groups from "@effect-raft/core/Groups"
import * as NodeProcess from "@effect-raft/demo/cluster/NodeProcess"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { BenchFailed } from "../Scenario.ts"
import { type ProcessOptions, Store } from "./Store.ts"

const nodeIds = ["n1", "n2", "n3"]
const keys = 1000
const value = "v".repeat(256)

/** Starts one process on each node for these groups. */
const startProcesses = Effect.fnUntraced(function* (
  root: string,
  count: number,
  indexes: ReadonlyArray<number>
) {
  const addresses = (yield* Cluster.freePorts(6)).map((port) => `127.0.0.1:${port}`)
  const members = Object.fromEntries(nodeIds.map((nodeId, at) => [nodeId, addresses[at]!]))
  const processes = yield* Effect.forEach(nodeIds, (nodeId, at) => {
    const directory = NodePath.join(root, `${nodeId}-${indexes[0]}-of-${count}`)
    const options: ProcessOptions = {
      nodeId,
      members,
      clients: addresses[3 + at]!,
      directory,
      count,
      indexes
    }
    return Member.make({
      id: nodeId,
      command: process.execPath,
      args: [NodePath.join(import.meta.dirname, "GroupsProcess.ts"), JSON.stringify(options)],
      env: { ...NodeProcess.environmentWith(process.env), NODE_COMPILE_CACHE: NodePath.join(root, "cache") },
      logFile: `${directory}.log`,
      clientAddress: options.clients,
      hasProbe: true
    })
  })
  yield* Effect.forEach(processes, ({ start }) => start, { concurrency: "unbounded", discard: true })
  return processes
})

/** Starts the cluster, and waits until its leaders are spread evenly. */
export const start = Effect.fnUntraced(function* (options: {
  readonly directory: string
  readonly count: number
  readonly processPer: "group" | "node"
}) {
  const { count, directory, processPer } = options
  NodeFs.mkdirSync(directory, { recursive: true })
  const indexes = Array.from({ length: count }, (_, index) => index)
  const shares = processPer === "group" ? indexes.map((index) => [index]) : [indexes]
  const byShare = yield* Effect.forEach(shares, (share) => startProcesses(directory, count, share))
  const processes = byShare.flat()

  /** The number of groups that each node leads. */
  const leaders = Effect.forEach(nodeIds, (nodeId) =>
    Effect.map(
      Effect.forEach(
        processes.filter(({ id }) => id === nodeId),
        ({ probe }) => probe
      ),
      (answers) => answers.reduce((sum, answer) => sum + (answer["leaders"] ?? 0), 0)
    )
  )
  /** Waits until every group has a leader and `holds` is true of the spread. */
  const untilLeaders = (holds: (spread: ReadonlyArray<number>) => boolean) =>
    Effect.repeat(leaders, {
      until: (spread) => spread.reduce((sum, led) => sum + led) === count && holds(spread),
      schedule: Schedule.spaced("100 millis")
    }).pipe(
      Effect.timeoutOrElse({
        duration: "1 minute",
        orElse: () =>
          Effect.flatMap(leaders, (spread) =>
            Effect.fail(
              new BenchFailed({ message: `The leaders are still ${spread.join("/")} after a minute` })
            )
          )
      })
    )
  const untilEven = untilLeaders((spread) => Math.max(...spread) - Math.min(...spread) <= 1)
  yield* untilEven

  class Stores extends Groups.Service<Stores>()("bench/Stores", { machine: Store, count }) {}
  const endpoints = (index: number) =>
    byShare[index % byShare.length]!.map(({ clientAddress }) => clientAddress)
  const stores = Context.get(yield* Layer.build(NodeRaft.layerClient(Stores, { endpoints })), Stores)
  let sent = 0
  const put = Effect.suspend(() => {
    const key = `key-${sent++ % keys}`
    return stores.forKey(key).Put({ key, value })
  })
  const appliedPuts = Effect.map(
    Effect.forEach(stores.all, (store) => store.state()),
    (states) => states.reduce((sum, { puts }) => sum + puts, 0)
  )
  return { processes, untilLeaders, untilEven, put, appliedPuts }
})
