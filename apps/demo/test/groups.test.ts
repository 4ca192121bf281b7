/**
 * Two state machines on three nodes, over real sockets and files. The machines of a node share its port for peers, its
 * connections, its data directory and its port for clients.
 */
import * as NodePath from "node:path"
import { NodeId } from "@effect-raft/core/internal/model/NodeId"
import type { Options } from "@effect-raft/core/RaftNode"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { Counter } from "../examples/Counter.ts"
import * as Ports from "../src/cluster/Ports.ts"
import { temporaryDirectory } from "./Command.ts"

const ids = ["n1", "n2", "n3"]

interface Place {
  readonly nodeId: string
  readonly members: Readonly<Record<string, string>>
  readonly clients: string
  readonly directory: string
}

const kvOf = ({ members, nodeId }: Place) => KvMachine.layer({ nodeId, members })
const counterOf = ({ members, nodeId }: Place) => Counter.layer({ nodeId, members, groupId: "counter" })

/** What the groups of a node share. */
const sharedOf = ({ clients, directory, members, nodeId }: Place) =>
  NodeRaft.layerServices({ clients, directory, listen: members[nodeId]! })

/** A node with both groups. */
const node = (place: Place) => Layer.provide(Layer.merge(kvOf(place), counterOf(place)), sharedOf(place))

const places = Effect.gen(function* () {
  const root = yield* temporaryDirectory
  const base = yield* Ports.freeBase((first) => Array.from({ length: 6 }, (_, i) => first + i))
  const members = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${base + at}`]))
  return ids.map((nodeId, at): Place => ({
    nodeId,
    members,
    clients: `127.0.0.1:${base + 3 + at}`,
    directory: NodePath.join(root, nodeId)
  }))
})

const start = Effect.fnUntraced(function* (place: Place) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const services = yield* Layer.buildWithScope(node(place), scope)
  return {
    kv: Context.get(services, KvMachine.Node),
    counter: Context.get(services, Counter),
    stop: Scope.close(scope, Exit.void)
  }
})

it.live("two groups of one process serve their clients, also after one node was restarted", () =>
  Effect.gen(function* () {
    const all = yield* places
    const [first] = yield* Effect.forEach(all, start, { concurrency: "unbounded" })
    const endpoints = all.map(({ clients }) => clients)
    const clients = yield* Layer.build(
      Layer.merge(
        Layer.provide(Kv.layer, KvMachine.layerClient({ endpoints })),
        Counter.layerClient({ endpoints, groupId: "counter" })
      ).pipe(Layer.provide(TcpClientTransport.layer()))
    )
    const kv = Context.get(clients, Kv)
    const counter = Context.get(clients, Counter)
    const value = Uint8Array.of(1)
    yield* kv.put("before", value)
    expect(yield* counter.Increment({ by: 2 })).toBe(2)

    yield* first!.stop
    yield* kv.put("without n1", value)
    expect(yield* counter.Increment({ by: 3 })).toBe(5)

    const again = yield* start(all[0]!)
    yield* kv.put("after", value)
    expect(yield* again.counter.state()).toBe(5)
    const keys = ["before", "without n1", "after"]
    expect(yield* again.kv.read((view) => keys.filter((key) => view.get(key) !== undefined))).toEqual(keys)
  }).pipe(
    Effect.scoped,
    Effect.provide(NodeServices.layer),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
)

it.live("a group that is closed and opened again on running nodes continues, and so does the other", () =>
  Effect.gen(function* () {
    const all = yield* places
    const nodes = yield* Effect.forEach(
      all,
      Effect.fnUntraced(function* (place) {
        const shared = yield* Layer.build(sharedOf(place))
        const open = Effect.fnUntraced(function* () {
          const scope = yield* Scope.fork(yield* Effect.scope)
          const services = yield* Layer.buildWithScope(counterOf(place), scope).pipe(Effect.provide(shared))
          return { counter: Context.get(services, Counter), close: Scope.close(scope, Exit.void) }
        })
        const services = yield* Effect.provide(Layer.build(kvOf(place)), shared)
        return { open, store: Context.get(services, KvMachine), kv: Context.get(services, KvMachine.Node) }
      }),
      { concurrency: "unbounded" }
    )
    const kv = nodes[0]!.kv
    yield* nodes[0]!.store.Put({ key: "k", value: Uint8Array.of(1) })
    let opened = yield* Effect.forEach(nodes, ({ open }) => open(), { concurrency: "unbounded" })
    for (let round = 1; round <= 6; round++) {
      const at = round % nodes.length
      expect(yield* opened[at]!.counter.Increment({ by: 1 })).toBe(round)
      yield* opened[at]!.close
      const again = yield* nodes[at]!.open()
      opened = opened.map((one, position) => (position === at ? again : one))
    }
    expect(yield* opened[0]!.counter.state()).toBe(6)
    expect(yield* kv.read((view) => view.get("k") !== undefined)).toBe(true)
  }).pipe(
    Effect.scoped,
    Effect.provide(NodeServices.layer),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
)

it.live("a new node joins both groups of a node that is their only voter", () =>
  Effect.gen(function* () {
    const [one, two] = yield* places
    const open = Effect.fnUntraced(function* (place: Place, initial: Pick<Options, "join" | "members">) {
      const shared = yield* Layer.build(sharedOf(place))
      return yield* Effect.forEach(["default", "second"], (groupId) =>
        Layer.build(KvMachine.layer({ nodeId: place.nodeId, groupId, ...initial })).pipe(
          Effect.provide(shared),
          Effect.map((services) => Context.get(services, KvMachine.Node))
        )
      )
    })
    const voters = yield* open(one!, { members: { n1: one!.members["n1"]! } })
    const newcomers = yield* open(two!, { join: true })
    const added = {
      _tag: "AddLearner",
      nodeId: NodeId.make("n2"),
      address: two!.members["n2"]!,
      autoPromote: true
    } as const
    for (const [at, raft] of voters.entries()) {
      yield* Effect.retry(raft.changeMembership(added), Schedule.spaced("20 millis"))
      const isVoter = Effect.map(newcomers[at]!.status, ({ membership }) => membership.voters.length === 2)
      yield* Effect.repeat(isVoter, { until: (is) => is, schedule: Schedule.spaced("20 millis") })
    }
  }).pipe(
    Effect.scoped,
    Effect.provide(NodeServices.layer),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
)
