/**
 * What watches of the key-value store cost the writes: one node in this process, on storage in memory, 10,000 writes of 256 bytes a second, and
 * 10,000 watches on 100 connections in another process, each of a prefix of its own.
 *
 * The CPU time is that of the whole node, with the writes. `stopped` clients do not read from their connections; the node's memory is
 * measured before and after.
 */
import * as MemoryStorage from "@effect-raft/core/internal/memory/MemoryStorage"
import * as MemoryTransport from "@effect-raft/core/internal/memory/MemoryTransport"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeChildProcess from "node:child_process"
import * as NodeUrl from "node:url"
import * as NodeV8 from "node:v8"
import * as NodeVm from "node:vm"
import * as LoopDelay from "../probe/LoopDelay.ts"
import { type Bench, BenchFailed, inTurns, type Scenario } from "../Scenario.ts"

const clients = 100
const watchesOfClient = 100
const keys = clients * watchesOfClient
const perSecond = 10_000
const batchMillis = 10
/** After a longer pause, the writes in between are left out. */
const maxBatch = perSecond / 10
const value = new Uint8Array(256)

/** The prefix of the watches; writes go to `key/…`. */
const prefixes = { none: undefined, "other keys": "other/", "each key": "key/", stopped: "key/" } as const
type Watched = keyof typeof prefixes

export const watches: Scenario = {
  name: "watches",
  summary: "10,000 writes a second with 10,000 watches on 100 connections",
  layout: {
    columns: [
      { figure: "writesPerSecond", title: "writes/s", decimals: 0 },
      { figure: "cpuMicrosPerWrite", title: "CPU µs/write", decimals: 1 },
      { figure: "p50Millis", title: "p50 ms", decimals: 2 },
      { figure: "p99Millis", title: "p99 ms", decimals: 1 },
      { figure: "longestDelayMillis", title: "loop blocked at most, ms", decimals: 1 },
      { figure: "kilobytesPerClient", title: "memory of a client, kB", decimals: 0 }
    ]
  },
  run: (bench) =>
    inTurns(
      bench,
      (Object.keys(prefixes) as Array<Watched>)
        .filter((watched) => `watched ${watched}`.includes(bench.only))
        .map((watched) => ({ subject: "effect-raft", case: { watched }, measure: measure(bench, watched) }))
    )
}

const module = NodeUrl.fileURLToPath(new URL("../load/WatcherProcess.ts", import.meta.url))

/** Runs the watchers until the Scope closes. Succeeds when each has received something. */
const startWatchers = (address: string, prefix: string) =>
  Effect.gen(function* () {
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        NodeChildProcess.spawn(
          process.execPath,
          [module, address, `${clients}`, `${watchesOfClient}`, prefix],
          { stdio: ["ignore", "pipe", "inherit"] }
        )
      ),
      (child) => Effect.sync(() => child.kill("SIGKILL"))
    )
    yield* Effect.callback<void, BenchFailed>((resume) => {
      child.stdout.once("data", () => resume(Effect.void))
      child.once("exit", (code) =>
        resume(Effect.fail(new BenchFailed({ message: `The watchers ended with ${code}` })))
      )
    })
    return child
  })

NodeV8.setFlagsFromString("--expose-gc")
const collect = NodeVm.runInNewContext("gc") as () => void

/** The memory of this process after a collection. The first one only finds the buffers that can be freed. */
const memoryBytes = Effect.gen(function* () {
  collect()
  yield* Effect.sleep(100)
  collect()
  const { external, heapUsed } = process.memoryUsage()
  return heapUsed + external
})

const measure = (bench: Bench, watched: Watched) =>
  Effect.gen(function* () {
    const node = KvMachine.layer({ exactlyOnce: false, nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
      Layer.provide([MemoryTransport.layer, MemoryStorage.layer]),
      Layer.provideMerge(TcpClientServer.layer({ listen: "127.0.0.1:0" }))
    )
    const context = yield* Layer.build(Layer.fresh(node))
    const machine = Context.get(context, KvMachine)

    let writes = 0
    let waits: Array<number> = []
    const put = (number: number) =>
      Effect.suspend(() => {
        const sentMillis = performance.now()
        return Effect.map(machine.Put({ key: `key/${number % keys}/value`, value }), () => {
          waits.push(performance.now() - sentMillis)
        })
      })
    let dueMillis = performance.now()
    /** Writes what is due, every 10 ms. */
    const load = Effect.gen(function* () {
      const due = Math.min(maxBatch, Math.floor(((performance.now() - dueMillis) * perSecond) / 1000))
      dueMillis = due === maxBatch ? performance.now() : dueMillis + (due * 1000) / perSecond
      const batch = Array.from({ length: due }, (_, at) => writes + at)
      writes += due
      yield* Effect.forEach(batch, put, { concurrency: "unbounded", discard: true })
      yield* Effect.sleep(batchMillis)
    })
    const prefix = prefixes[watched]
    // The watches begin after the first of them, so each has progress to report.
    yield* Effect.forEach([0, 1], put)
    const watchers =
      prefix === undefined
        ? undefined
        : yield* startWatchers(Context.get(context, TcpClientServer.ClientAddress), prefix)
    dueMillis = performance.now()
    yield* Effect.forkScoped(Effect.forever(load))
    // Until the history is full.
    yield* Effect.sleep(3000)

    const beforeBytes = yield* memoryBytes
    if (watched === "stopped") watchers?.kill("SIGSTOP")
    const longestDelay = LoopDelay.watch()
    const [cpu, fromMillis, before] = [process.cpuUsage(), performance.now(), writes]
    waits = []
    yield* Effect.sleep(bench.seconds * 1000)
    const { system, user } = process.cpuUsage(cpu)
    const written = writes - before
    const sorted = waits.toSorted((one, other) => one - other)
    const at = (part: number) => sorted[Math.floor(part * sorted.length)] ?? Number.NaN
    return {
      writesPerSecond: (1000 * written) / (performance.now() - fromMillis),
      cpuMicrosPerWrite: (system + user) / written,
      p50Millis: at(0.5),
      p99Millis: at(0.99),
      ...longestDelay(),
      ...(watched === "stopped"
        ? { kilobytesPerClient: ((yield* memoryBytes) - beforeBytes) / clients / 1000 }
        : {})
    }
  }).pipe(
    Effect.scoped,
    Effect.mapError((error) => new BenchFailed({ message: error.message }))
  )
