/**
 * Nodes that restart at different addresses than those in their log, over real sockets, because the simulated
 * network has no addresses.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"

const ids = ["n1", "n2", "n3"].map((id) => NodeId.make(id))

/** Nodes whose disks survive a restart; `ports` has the port that each node uses from its next start on. */
const machines = Effect.gen(function* () {
  const base = yield* Ports.reserve((first) => Array.from({ length: 7 }, (_, i) => first + i))
  const disk = MemoryDisk.make()
  const scopes = new Map<NodeId, Scope.Closeable>()
  const addressOf = (port: number) => `127.0.0.1:${base + port}`
  const start = Effect.fnUntraced(function* (nodeId: NodeId, ports: ReadonlyArray<number>) {
    const members = Object.fromEntries(ids.map((id, i) => [id, addressOf(ports[i]!)]))
    const scope = yield* Scope.fork(yield* Effect.scope)
    scopes.set(nodeId, scope)
    const node = KvMachine.layer({ nodeId, members, config: LongTimeouts.config }).pipe(
      Layer.provide(Layer.succeed(RaftStorage, disk.storage)),
      Layer.provide(TcpTransport.layer({ listen: members[nodeId]! }))
    )
    const services = yield* Layer.buildWithScope(node, scope)
    return {
      ...Context.get(services, KvMachine.Node),
      ...Context.get(services, RaftNode),
      ...Context.get(services, KvMachine)
    }
  })
  const stop = (nodeId: NodeId) => Scope.close(scopes.get(nodeId)!, Exit.void)
  const wipe = (nodeId: NodeId) => disk.wipe({ clusterName: "effect-raft", groupId: "default", nodeId })
  return { addressOf, start, stop, wipe }
})

const put = (raft: KvMachine["Service"], key: string) => raft.Put({ key, value: Uint8Array.of(1) })

it.live("a cluster keeps working after one member, and then all members, restart at other addresses", () =>
  Effect.gen(function* () {
    const { start, stop } = yield* machines
    const [n1, n2, n3] = ids as [NodeId, NodeId, NodeId]
    const started = yield* Effect.forEach(ids, (id) => start(id, [0, 1, 2]), { concurrency: "unbounded" })
    const [first] = started
    yield* put(first!, "all")
    // From now on the first addresses are also in the log.
    const add = { _tag: "AddLearner", nodeId: NodeId.make("n4"), address: "127.0.0.1:1" } as const
    yield* Effect.firstSuccessOf(started.map((raft) => raft.changeMembership(add)))

    yield* stop(n3)
    yield* start(n3, [0, 1, 3])
    yield* stop(n2)
    yield* put(first!, "with the one that moved")

    for (const nodeId of [n1, n3]) yield* stop(nodeId)
    const [moved] = yield* Effect.forEach(ids, (id) => start(id, [4, 5, 6]), { concurrency: "unbounded" })
    yield* put(moved!, "everywhere else")
    const keys = ["all", "with the one that moved", "everywhere else"]
    expect(yield* moved!.read((view) => keys.filter((key) => view.get(key) !== undefined))).toEqual(keys)
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Warn"))
)

it.live(
  "a member that moved is reached at the address that it has sent, even if it does not know the others'",
  () =>
    Effect.gen(function* () {
      const { start, stop } = yield* machines
      const n3 = ids[2]!
      const [first] = yield* Effect.forEach(ids, (id) => start(id, [0, 1, 2]), { concurrency: "unbounded" })
      yield* put(first!, "all")
      yield* stop(n3)
      yield* put(yield* start(n3, [0, 1, 3]), "from the new address")
      yield* stop(n3)
      yield* put(yield* start(n3, [4, 5, 3]), "with wrong addresses of the others")
    }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Warn"))
)

it.live("an empty replacement at a new address gets the data after its member is moved there", () =>
  Effect.gen(function* () {
    const { addressOf, start, stop, wipe } = yield* machines
    const n3 = ids[2]!
    const started = yield* Effect.forEach(ids, (id) => start(id, [0, 1, 2]), { concurrency: "unbounded" })
    yield* put(started[0]!, "before")
    yield* Effect.andThen(stop(n3), wipe(n3))
    yield* put(started[0]!, "while it is down")
    const replacement = yield* start(n3, [0, 1, 3])
    const move = { _tag: "Move", nodeId: n3, address: addressOf(3) } as const
    yield* Effect.firstSuccessOf(started.map((raft) => raft.changeMembership(move)))
    expect(yield* replacement.read((view) => view.get("before") !== undefined)).toBe(true)
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
