/**
 * Ten thousand interrupted calls on three nodes and a remote client with real sockets, and on a node whose
 * peers never start, where each call that waits for a leader has a timer: afterwards this process has no more
 * sockets and timers than before, and every slot is free.
 */
import * as LocalNode from "@effect-raft/core/internal/service/layers/LocalNode"
import type * as RaftOptions from "@effect-raft/core/internal/service/layers/RaftOptions"
import * as MemoryStorage from "@effect-raft/core/internal/raft/memory/MemoryStorage"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"

const { machine } = KvMachine.internals
const config = {
  electionTimeoutMillis: LongTimeouts.config.electionTimeout,
  requestTimeoutMillis: LongTimeouts.config.requestTimeout
}
const start = (options: RaftOptions.Options) => LocalNode.start([machine], options)
const Raw = Context.Service<Effect.Success<ReturnType<typeof start>>>("test/Raw")
const ids = ["n1", "n2", "n3"] as const
const rounds = 100
const callsOfRound = 100

/** How many sockets and timers keep this process alive. */
const held = () => {
  const kinds = process.getActiveResourcesInfo()
  const count = (kind: string) => kinds.filter((other) => other === kind).length
  return { sockets: count("TCPSocketWrap"), timers: count("Timeout") }
}

/** Three nodes, their client, and a node whose peers never start. */
const startAll = Effect.gen(function* () {
  const base = yield* Ports.reserve((first) => Array.from({ length: 9 }, (_, i) => first + i))
  const addresses = Array.from({ length: 9 }, (_, i) => `127.0.0.1:${base + i}`)
  const clients = addresses.slice(3, 6)
  const membersAt = (first: number) => Object.fromEntries(ids.map((id, i) => [id, addresses[first + i]!]))
  const members = membersAt(0)
  const nodes = yield* Effect.forEach(
    ids,
    (nodeId, i) =>
      Layer.build(
        Layer.effect(Raw, start({ nodeId, members, config })).pipe(
          Layer.provide(TcpClientServer.layer({ listen: clients[i]! })),
          Layer.provide(MemoryStorage.layer),
          Layer.provide(TcpTransport.layer({ listen: addresses[i]! }))
        )
      ),
    { concurrency: "unbounded" }
  )
  const client = yield* Layer.build(
    Layer.provide(
      Kv.layer,
      KvMachine.layerClient({ ...LongTimeouts.client, endpoints: clients, exactlyOnce: false })
    ).pipe(Layer.provide(TcpClientTransport.layer()))
  )
  // Its timers are shared by all calls with the same deadline, and end with the request timeout, so it keeps
  // the short default.
  const lonely = yield* Layer.build(
    Layer.effect(Raw, start({ nodeId: ids[0], members: membersAt(6) })).pipe(
      Layer.provide(MemoryStorage.layer),
      Layer.provide(TcpTransport.layer({ listen: addresses[6]! }))
    )
  )
  return {
    rafts: nodes.map((node) => Context.get(node, Raw)),
    kv: Context.get(client, Kv),
    lonely: Context.get(lonely, Raw)
  }
})

it.live("ten thousand interrupted calls leave no socket and no timer", () =>
  Effect.gen(function* () {
    const { kv, lonely, rafts } = yield* startAll
    const value = Uint8Array.of(1)
    yield* kv.put("first", value)
    const put = { _tag: "Put", key: "k", value }
    const callsOf = ({ channels }: LocalNode.LocalNode) => {
      const channel = channels.get(machine.name)!
      return [channel.sendCommand(machine.command.encode(put)), channel.local().read(() => undefined)]
    }
    const served: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
      kv.put("k", value),
      kv.get("k"),
      ...rafts.flatMap(callsOf)
    ]
    const calls = [...served, ...callsOf(lonely)]
    // One call each, so that every permanent connection exists before the count.
    for (const call of served) yield* call
    const before = held()
    expect(before.sockets).toBeGreaterThan(0)
    let most = before.timers
    // The client may be about to close its connection to the node that it asked first.
    let fewest = before.sockets
    for (let round = 0; round < rounds; round++) {
      const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
      for (let at = 0; at < callsOfRound; at++) {
        fibers.push(
          yield* Effect.forkChild(Effect.exit(calls[at % calls.length]!), { startImmediately: true })
        )
      }
      const { sockets, timers } = held()
      most = Math.max(most, timers)
      fewest = Math.min(fewest, sockets)
      for (let tick = round % 9; tick > 0; tick--) yield* Effect.yieldNow
      yield* Fiber.interruptAll(fibers)
    }
    expect(most).toBeGreaterThan(before.timers)
    const left = Effect.sync(() => {
      const waiting = [...rafts, lonely].map(({ running }) => running.waiting())
      const { sockets, timers } = held()
      const slots = waiting.reduce(
        (sum, { proposals, reads, forwarded }) => sum + proposals + reads + forwarded,
        0
      )
      return { slots, sockets: Math.max(0, sockets - fewest), timers: Math.max(0, timers - before.timers) }
    })
    // Commands of interrupted callers are still applied, and a periodic timer may be between two ticks.
    yield* Effect.repeat(left, {
      until: ({ slots, sockets, timers }) => slots === 0 && sockets === 0 && timers === 0,
      schedule: Schedule.spaced(20),
      times: 1_500
    })
    expect(yield* left).toEqual({ slots: 0, sockets: 0, timers: 0 })
  }).pipe(Effect.scoped)
)
