/**
 * Tests nodes that restart at a different address than the one that their peers know.
 *
 * A node dials each peer at the address that it has learned most recently: from its own option `members`,
 * from the peer itself when they connect, or from a membership change in the log.
 *
 * The nodes run in this process, with their disks in memory. They use real sockets, because the simulated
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

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const ids = [n1, n2, n3]

/** The ports of n1, n2 and n3 in a node's option `members`, as offsets into the test's reserved ports. */
type Layout = readonly [n1: number, n2: number, n3: number]

const original: Layout = [0, 1, 2]
const n3Moved: Layout = [0, 1, 3]
const allMoved: Layout = [4, 5, 6]
const portCount = 7

/** Reserves the ports, and returns the controls for three nodes whose disks survive a restart. */
const makeCluster = Effect.gen(function* () {
  const base = yield* Ports.reserve((first) => Array.from({ length: portCount }, (_, i) => first + i))
  const disk = MemoryDisk.make()
  const scopes = new Map<NodeId, Scope.Closeable>()
  const addressOf = (nodeId: NodeId, layout: Layout) => `127.0.0.1:${base + layout[ids.indexOf(nodeId)]!}`

  /**
   * Starts a node that listens on its own port in `layout`, and expects its peers on theirs. Returns the
   * methods of its services, merged into one object.
   */
  const start = Effect.fnUntraced(function* (nodeId: NodeId, layout: Layout) {
    const members = Object.fromEntries(ids.map((id) => [id, addressOf(id, layout)]))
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
  const startAll = (layout: Layout) =>
    Effect.forEach(ids, (id) => start(id, layout), { concurrency: "unbounded" })
  const stop = (nodeId: NodeId) => Scope.close(scopes.get(nodeId)!, Exit.void)
  const wipeDisk = (nodeId: NodeId) => disk.wipe({ clusterName: "effect-raft", groupId: "default", nodeId })
  return { addressOf, start, startAll, stop, wipeDisk }
})

/**
 * Writes a key through this node. That succeeds only if the node reaches a leader that has a majority, so
 * each call also checks that the nodes have found each other.
 */
const put = (node: KvMachine["Service"], key: string) => node.Put({ key, value: Uint8Array.of(1) })

it.live("a cluster keeps working after one member, and then all members, restart at other addresses", () =>
  Effect.gen(function* () {
    const { start, startAll, stop } = yield* makeCluster
    const nodes = yield* startAll(original)
    const node1 = nodes[0]!
    yield* put(node1, "all")
    // A membership change writes the original addresses into the log, where they will be out of date after
    // the moves. The learner never starts. Try each node, because we don't know which one is the leader.
    const add = { _tag: "AddLearner", nodeId: NodeId.make("n4"), address: "127.0.0.1:1" } as const
    yield* Effect.firstSuccessOf(nodes.map((node) => node.changeMembership(add)))

    // Move n3. Then stop n2, so that a write needs n3 for its majority.
    yield* stop(n3)
    yield* start(n3, n3Moved)
    yield* stop(n2)
    yield* put(node1, "with the one that moved")

    // Move all three at once, so that no address in the log is right.
    for (const nodeId of [n1, n3]) yield* stop(nodeId)
    const movedNode1 = (yield* startAll(allMoved))[0]!
    yield* put(movedNode1, "everywhere else")

    const keys = ["all", "with the one that moved", "everywhere else"]
    const foundKeys = yield* movedNode1.read((view) => keys.filter((key) => view.get(key) !== undefined))
    expect(foundKeys).toEqual(keys)
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Warn"))
)

it.live("peers remember the new address of a moved member, and reach it when it cannot reach them", () =>
  Effect.gen(function* () {
    const { start, startAll, stop } = yield* makeCluster
    const nodes = yield* startAll(original)
    yield* put(nodes[0]!, "all")

    // n3 moves, and tells its peers the new address when it connects to them.
    yield* stop(n3)
    const moved = yield* start(n3, n3Moved)
    yield* put(moved, "from the new address")

    // n3 restarts at that address, but now expects its peers at ports where nobody listens. So they must dial
    // it.
    const wrongPeers: Layout = [4, 5, 3]
    yield* stop(n3)
    const misconfigured = yield* start(n3, wrongPeers)
    yield* put(misconfigured, "with wrong addresses of the others")
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Warn"))
)

it.live("an empty replacement at a new address gets the data after a Move points its member there", () =>
  Effect.gen(function* () {
    const { addressOf, start, startAll, stop, wipeDisk } = yield* makeCluster
    const nodes = yield* startAll(original)
    yield* put(nodes[0]!, "before")

    // n3 is lost, together with its disk.
    yield* Effect.andThen(stop(n3), wipeDisk(n3))
    yield* put(nodes[0]!, "while it is down")

    // Its replacement has the same id. The membership change `Move` writes the new address into the log.
    const replacement = yield* start(n3, n3Moved)
    const move = { _tag: "Move", nodeId: n3, address: addressOf(n3, n3Moved) } as const
    yield* Effect.firstSuccessOf(nodes.map((node) => node.changeMembership(move)))
    expect(yield* replacement.read((view) => view.get("before") !== undefined)).toBe(true)
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
