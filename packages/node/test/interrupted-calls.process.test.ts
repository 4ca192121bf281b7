/**
 * Tests that interrupted calls leak nothing. After ten thousand of them, this process must have no more
 * sockets and timers than before, and no node may still hold a waiting call.
 *
 * The calls go to a cluster of three nodes, both directly and through a remote client. They also go to a
 * fourth, _leaderless_ node, whose peers never start, because calls that wait for a leader need timers.
 * Everything runs in this process, with real sockets and storage in memory.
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
const startNode = (options: RaftOptions.Options) => LocalNode.start([machine], options)

/**
 * The test builds its nodes from the internal `LocalNode`, which can count the calls that are waiting on it.
 * This key only serves to get that object out of a node's layer.
 */
const NodeService = Context.Service<Effect.Success<ReturnType<typeof startNode>>>("test/NodeService")

const ids = ["n1", "n2", "n3"] as const
const rounds = 100
const callsPerRound = 100

/** Counts the sockets and timers that keep this process alive. */
const countResources = () => {
  const kinds = process.getActiveResourcesInfo()
  const count = (kind: string) => kinds.filter((other) => other === kind).length
  return { sockets: count("TCPSocketWrap"), timers: count("Timeout") }
}

/** Starts the cluster, its remote client (`kv`), and the leaderless node. */
const startAll = Effect.gen(function* () {
  const base = yield* Ports.reserve((first) => Array.from({ length: 9 }, (_, i) => first + i))
  const addresses = Array.from({ length: 9 }, (_, i) => `127.0.0.1:${base + i}`)
  const peerAddresses = addresses.slice(0, 3)
  const clientAddresses = addresses.slice(3, 6)
  const leaderlessAddresses = addresses.slice(6, 9)
  const membersAt = (three: ReadonlyArray<string>) => Object.fromEntries(ids.map((id, i) => [id, three[i]!]))

  const members = membersAt(peerAddresses)
  const nodes = yield* Effect.forEach(
    ids,
    (nodeId, i) =>
      Layer.build(
        Layer.effect(NodeService, startNode({ nodeId, members, config })).pipe(
          Layer.provide(TcpClientServer.layer({ listen: clientAddresses[i]! })),
          Layer.provide(MemoryStorage.layer),
          Layer.provide(TcpTransport.layer({ listen: peerAddresses[i]! }))
        )
      ),
    { concurrency: "unbounded" }
  )
  const client = yield* Layer.build(
    Layer.provide(
      Kv.layer,
      KvMachine.layerClient({ ...LongTimeouts.client, endpoints: clientAddresses, exactlyOnce: false })
    ).pipe(Layer.provide(TcpClientTransport.layer()))
  )
  // Waiting calls with the same deadline share a timer, which ends only with the request timeout. So this
  // node keeps the short default timeout; otherwise its timers would outlast the test.
  const leaderless = yield* Layer.build(
    Layer.effect(NodeService, startNode({ nodeId: ids[0], members: membersAt(leaderlessAddresses) })).pipe(
      Layer.provide(MemoryStorage.layer),
      Layer.provide(TcpTransport.layer({ listen: leaderlessAddresses[0]! }))
    )
  )
  return {
    nodes: nodes.map((node) => Context.get(node, NodeService)),
    kv: Context.get(client, Kv),
    leaderless: Context.get(leaderless, NodeService)
  }
})

const value = Uint8Array.of(1)

/** A command and a read that go directly to this node. */
const directCallsOf = ({ channels }: LocalNode.LocalNode) => {
  const channel = channels.get(machine.name)!
  const put = { _tag: "Put", key: "k", value }
  return [channel.sendCommand(machine.command.encode(put)), channel.local().read(() => undefined)]
}

const countWaitingCalls = (nodes: ReadonlyArray<LocalNode.LocalNode>) => {
  let count = 0
  for (const node of nodes) {
    const { forwarded, proposals, reads } = node.running.waiting()
    count += proposals + reads + forwarded
  }
  return count
}

it.live("ten thousand interrupted calls leave no socket, no timer and no waiting call behind", () =>
  Effect.gen(function* () {
    const { kv, leaderless, nodes } = yield* startAll
    yield* kv.put("first", value)
    const clusterCalls: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
      kv.put("k", value),
      kv.get("k"),
      ...nodes.flatMap(directCallsOf)
    ]
    const calls = [...clusterCalls, ...directCallsOf(leaderless)]

    // Complete each call to the cluster once, so that every permanent connection exists before the count.
    for (const call of clusterCalls) yield* call
    const before = countResources()
    expect(before.sockets).toBeGreaterThan(0)

    let mostTimers = before.timers
    // `before.sockets` may be too high, because the client may be about to close its connection to the node
    // that it asked first. That could hide a leak, so the baseline for sockets is the lowest count that we
    // see.
    let fewestSockets = before.sockets
    for (let round = 0; round < rounds; round++) {
      const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
      for (let index = 0; index < callsPerRound; index++) {
        const call = calls[index % calls.length]!
        fibers.push(yield* Effect.forkChild(Effect.exit(call), { startImmediately: true }))
      }
      const { sockets, timers } = countResources()
      mostTimers = Math.max(mostTimers, timers)
      fewestSockets = Math.min(fewestSockets, sockets)
      // Yield between 0 and 8 times, so that the interruption hits the calls at different stages.
      for (let yields = round % 9; yields > 0; yields--) yield* Effect.yieldNow
      yield* Fiber.interruptAll(fibers)
    }
    // The calls have started timers, and the count has seen them. So it would also see one that leaks.
    expect(mostTimers).toBeGreaterThan(before.timers)

    const leftOver = Effect.sync(() => {
      const waitingCalls = countWaitingCalls([...nodes, leaderless])
      const { sockets, timers } = countResources()
      return {
        waitingCalls,
        sockets: Math.max(0, sockets - fewestSockets),
        timers: Math.max(0, timers - before.timers)
      }
    })
    // Commands of interrupted callers are still applied, and a periodic timer may be between two ticks. So
    // give the counts 30 seconds to settle.
    yield* Effect.repeat(leftOver, {
      until: ({ sockets, timers, waitingCalls }) => waitingCalls === 0 && sockets === 0 && timers === 0,
      schedule: Schedule.spaced(20),
      times: 1_500
    })
    expect(yield* leftOver).toEqual({ waitingCalls: 0, sockets: 0, timers: 0 })
  }).pipe(Effect.scoped)
)
