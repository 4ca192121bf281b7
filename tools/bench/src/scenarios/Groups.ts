/**
 * What groups without clients cost. Three nodes run in this process, first with one group each and then with 16. The
 * figures are for one more group on one node.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Ports from "@effect-raft/demo/cluster/Ports"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed, type Scenario } from "../Scenario.ts"

const ids = ["n1", "n2", "n3"]
const moreGroups = 15

/** After the election, the first snapshots and the compiler. */
const settleMillis = 10_000

const collectGarbage = (): void => {
  setFlagsFromString("--expose-gc")
  runInNewContext("gc()")
}

const startAll = Effect.fnUntraced(function* (directory: string, groups: number) {
  const base = yield* Ports.freeBase((first) => Array.from({ length: 6 }, (_, i) => first + i))
  const members = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${base + at}`]))
  const nodeOf = (nodeId: string, at: number) =>
    Layer.mergeAll(
      Layer.empty,
      ...Array.from({ length: groups }, (_, group) =>
        Layer.fresh(KvMachine.layer({ exactlyOnce: false, nodeId, members, groupId: `g${group}` }))
      )
    ).pipe(
      Layer.provide(TcpClientServer.layer({ listen: `127.0.0.1:${base + 3 + at}` })),
      Layer.provide(TcpTransport.layer({ listen: members[nodeId]! })),
      Layer.provide(FileStorage.layer({ directory: NodePath.join(directory, nodeId) }))
    )
  yield* Effect.forEach(ids, (id, at) => Layer.build(nodeOf(id, at)), { concurrency: "unbounded" })
})

const usage = () => {
  collectGarbage()
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return {
    heapBytes: heapUsed,
    bufferBytes: arrayBuffers,
    files: NodeFs.readdirSync("/proc/self/fd").length,
    sockets: process.getActiveResourcesInfo().filter((name) => name === "TCPSocketWrap").length
  }
}

/** Starts the nodes, and measures them when nothing happens any more. */
const measure = (directory: string, groups: number, seconds: number) =>
  Effect.gen(function* () {
    const before = usage()
    yield* startAll(directory, groups)
    yield* Effect.sleep(settleMillis)
    const { cpuMicros } = ProcessUsage.of(process.pid)
    yield* Effect.sleep(seconds * 1000)
    const cpuPercent = (ProcessUsage.of(process.pid).cpuMicros - cpuMicros) / (seconds * 10_000)
    const after = usage()
    return {
      cpuPercent,
      heapKb: (after.heapBytes - before.heapBytes) / 1000,
      bufferKb: (after.bufferBytes - before.bufferBytes) / 1000,
      files: after.files - before.files,
      sockets: after.sockets - before.sockets
    }
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Error"))

export const groups: Scenario = {
  name: "groups",
  summary: "one more group without clients on a node",
  layout: {
    columns: [
      { figure: "cpuPercent", title: "CPU % of a core", decimals: 3 },
      { figure: "heapKb", title: "heap KB", decimals: 0 },
      { figure: "bufferKb", title: "buffers KB", decimals: 0 },
      { figure: "files", title: "open files", decimals: 1 },
      { figure: "sockets", title: "sockets", decimals: 1 }
    ]
  },
  run: (bench) =>
    Effect.gen(function* () {
      // The first cluster of a process pays for the compiler.
      yield* measure(NodePath.join(bench.directory, "first"), 1, 0)
      for (let round = 1; round <= bench.rounds; round++) {
        const directory = NodePath.join(bench.directory, `${round}`)
        const few = yield* measure(NodePath.join(directory, "few"), 1, bench.seconds)
        const many = yield* measure(NodePath.join(directory, "many"), 1 + moreGroups, bench.seconds)
        const perGroup = (figure: keyof typeof few) => (many[figure] - few[figure]) / moreGroups / ids.length
        yield* bench.report({
          subject: "effect-raft",
          case: { groups: 1 + moreGroups },
          round,
          figures: {
            cpuPercent: perGroup("cpuPercent"),
            heapKb: perGroup("heapKb"),
            bufferKb: perGroup("bufferKb"),
            files: perGroup("files"),
            sockets: perGroup("sockets")
          }
        })
      }
    }).pipe(Effect.mapError(({ message }) => new BenchFailed({ message })))
}
