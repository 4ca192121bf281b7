/**
 * What a node needs for the items of its subscribers: one node in this process, on storage in memory, and 1,000
 * subscribers on 10 connections in another process. Either each command is an item for all of them, or for one.
 *
 * The CPU time is that of the whole node, with the commands.
 */
import * as MemoryStorage from "@effect-raft/core/internal/memory/MemoryStorage"
import * as MemoryTransport from "@effect-raft/core/internal/memory/MemoryTransport"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as NodeChildProcess from "node:child_process"
import * as NodeUrl from "node:url"
import { Board, counts, everyone } from "../load/Board.ts"
import * as LoopDelay from "../probe/LoopDelay.ts"
import { type Bench, BenchFailed, inTurns, type Scenario } from "../Scenario.ts"

const clients = 10
const streams = 100
const subscribers = clients * streams

export const subscriptions: Scenario = {
  name: "subscriptions",
  summary: "one node with 1,000 subscribers on 10 connections",
  layout: {
    columns: [
      { figure: "itemsPerSecond", title: "items/s", decimals: 0 },
      { figure: "commandsPerSecond", title: "commands/s", decimals: 0 },
      { figure: "cpuMicrosPerItem", title: "CPU µs/item", decimals: 2 },
      { figure: "sentShare", title: "sent of the due items", decimals: 2 },
      { figure: "longestDelayMillis", title: "loop blocked at most, ms", decimals: 1 }
    ]
  },
  run: (bench) =>
    inTurns(
      bench,
      [
        { to: "all", perSecond: 50, receivers: subscribers },
        { to: "one", perSecond: 10_000, receivers: 1 }
      ]
        .filter(({ to }) => `to ${to}`.includes(bench.only))
        .map(({ perSecond, receivers, to }) => ({
          subject: "effect-raft",
          case: { to },
          measure: items(bench, perSecond, receivers)
        }))
    )
}

const module = NodeUrl.fileURLToPath(new URL("../load/SubscriberProcess.ts", import.meta.url))

/** Runs the subscribers until the Scope closes. Succeeds when each has received an item. */
const startSubscribers = (address: string) =>
  Effect.gen(function* () {
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        NodeChildProcess.spawn(process.execPath, [module, address, `${clients}`, `${streams}`], {
          stdio: ["ignore", "pipe", "inherit"]
        })
      ),
      (child) => Effect.sync(() => child.kill("SIGKILL"))
    )
    yield* Effect.callback<void, BenchFailed>((resume) => {
      child.stdout.once("data", () => resume(Effect.void))
      child.once("exit", (code) =>
        resume(Effect.fail(new BenchFailed({ message: `The subscribers ended with ${code}` })))
      )
    })
  })

const batchMillis = 10

const items = (bench: Bench, perSecond: number, receivers: number) =>
  Effect.gen(function* () {
    const node = Board.layer({ exactlyOnce: false, nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
      Layer.provide([MemoryTransport.layer, MemoryStorage.layer]),
      Layer.provideMerge(TcpClientServer.layer({ listen: "127.0.0.1:0" }))
    )
    const context = yield* Layer.build(Layer.fresh(node))
    const board = Context.get(context, Board)

    // Until all subscribers are there. Few items, so that none of them are left for the measurement.
    const greeting = yield* Effect.forkScoped(
      Effect.forever(Effect.andThen(board.Post({ to: everyone }), Effect.sleep(500)))
    )
    yield* startSubscribers(Context.get(context, TcpClientServer.ClientAddress))
    yield* Fiber.interrupt(greeting)

    let commands = 0
    const startMillis = performance.now()
    /** Proposes what is due, every 10 ms. */
    const load = Effect.gen(function* () {
      const due = Math.floor(((performance.now() - startMillis) * perSecond) / 1000) - commands
      const batch = Array.from({ length: due }, (_, at) =>
        receivers === 1 ? (commands + at) % subscribers : everyone
      )
      commands += due
      yield* Effect.forEach(batch, (to) => board.Post({ to }), { concurrency: "unbounded", discard: true })
      yield* Effect.sleep(batchMillis)
    })
    yield* Effect.forkScoped(Effect.forever(load))
    yield* Effect.sleep(1000)

    const longestDelay = LoopDelay.watch()
    const [cpu, fromMillis] = [process.cpuUsage(), performance.now()]
    const before = { ...counts, commands }
    yield* Effect.sleep(bench.seconds * 1000)
    const { system, user } = process.cpuUsage(cpu)
    const seconds = (performance.now() - fromMillis) / 1000
    // What was sent, not what the commands were meant to cause: the node may be behind.
    const sent = counts.sent - before.sent
    const proposed = commands - before.commands
    return {
      itemsPerSecond: sent / seconds,
      commandsPerSecond: proposed / seconds,
      cpuMicrosPerItem: (system + user) / sent,
      sentShare: sent / (proposed * receivers),
      missed: counts.missed - before.missed,
      ...longestDelay()
    }
  }).pipe(
    Effect.scoped,
    Effect.mapError((error) => new BenchFailed({ message: error.message }))
  )
