/**
 * A cluster of three with a web server in each node, and two web processes that reach it through
 * `layerClient`. Pages connect with the global `WebSocket`, to `ws://<server>/rooms?user=<id>`.
 */
import * as Caller from "@effect-raft/core/Caller"
import { NodeId } from "@effect-raft/core/Identity"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { clientAttribute, RaftTrace } from "@effect-raft/core/unstable"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { type Context, Effect, Exit, FiberSet, Layer, Scope } from "effect"
import { HttpRouter, HttpServer, HttpServerRequest } from "effect/http"
import { Socket } from "effect/socket"
import * as MachineWeb from "../../../src/MachineWeb.ts"
import type { Coverage } from "./Coverage.ts"
import * as Links from "./Links.ts"
import { contract, type Rooms } from "./Rooms.ts"
import { override } from "./VirtualBrowser.ts"

export const nodeIds = ["n1", "n2", "n3"].map((name) => NodeId.make(name))
export const webProcesses = ["web1", "web2"]

const isNode = (name: string): name is NodeId => !webProcesses.includes(name)

/**
 * Snapshots are so frequent that a follower needs one after a short outage, during which it keeps its pages.
 */
const config = { snapshotEveryEntries: 6, snapshotTrailingEntries: 1 }

export const healthyLinks = LinkFaults.resolve({ requestDelay: [2, 15], replyDelay: [2, 15], inOrder: true })

interface Server {
  readonly scope: Scope.Closeable
  readonly sockets: Set<Links.SocketEnd>
  readonly accept: (url: string, socket: Links.SocketEnd) => void
}

const toUpgradeRequest = (url: string, socket: Links.SocketEnd): HttpServerRequest.HttpServerRequest => {
  const request = new Request(url.replace("ws", "http"), { headers: { upgrade: "websocket" } })
  const upgrade = Socket.fromWebSocket(
    Effect.sync(() => {
      socket.accept()
      return socket as unknown as WebSocket
    })
  )
  return Object.defineProperty(HttpServerRequest.fromWeb(request), "upgrade", { value: upgrade })
}

export const make = Effect.fnUntraced(function* (machine: Rooms, seed: string, rng: Rng, coverage: Coverage) {
  const running = new Map<string, Server>()
  const cluster = yield* TestCluster.make(machine, {
    size: nodeIds.length,
    seed,
    config,
    network: healthyLinks,
    trace: false,
    app: Layer.empty,
    attributesOf: (nodeId) => ({ [clientAttribute]: nodeId }),
    observe: (nodeId) => ({
      ...RaftTrace.silent,
      onRestored: () => {
        if (running.has(nodeId)) coverage.count("a snapshot installed in a running node")
      }
    })
  })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const runFork = yield* FiberSet.makeRuntime()
  const makeLink = yield* Links.makeLinks(rng)
  const clients = yield* MemoryClientTransport.make
  const clientLinks = new Set<Links.Link>()
  const layerClient = Layer.provide(
    machine.layerClient({ endpoints: nodeIds, clusterName: "test" }),
    Layer.succeed(RaftClientTransport, Links.delayTransport(clients.transport, makeLink, clientLinks))
  )

  const countFrame = (name: string, frame: string): void => {
    if (frame.includes('"status":424')) coverage.count("a skipped command")
    if (frame.includes('"patch"')) coverage.count("a patch")
    if (/"includedKeys":\["[^"]*",/.test(frame)) coverage.count("a state that includes several commands")
    if (frame.includes('"results"')) {
      if (!isNode(name)) coverage.count("a state from a web process")
      else
        coverage.count(cluster.leaders().includes(name) ? "a state from a leader" : "a state from a follower")
    }
    const reply = /"Success","value":(\d+)/.exec(frame)
    if (reply === null || !isNode(name) || cluster.leaders().includes(name)) return
    const compare = (applied: number) => {
      if (applied < Number(reply[1])) coverage.count("a reply before its follower has applied the command")
    }
    runFork(Effect.ignore(Effect.map(cluster.methods(name).Version({}, { consistency: "stale" }), compare)))
  }

  const startNode = Effect.fnUntraced(function* (nodeId: NodeId) {
    yield* cluster.start(nodeId)
    yield* cluster.awaitApps
    yield* clients.listen(nodeId, cluster.local(nodeId).clientService)
    return (yield* cluster.app(nodeId)!) as Context.Context<Rooms["Identifier"]>
  })

  const serve = Effect.fnUntraced(function* (name: string) {
    const services = yield* isNode(name) ? startNode(name) : Layer.build(Layer.fresh(layerClient))
    const routes = MachineWeb.layer("rooms", contract, machine, {
      caller: ({ url }) => Effect.succeed(Caller.web(url.split("user=")[1]!)),
      maxConnectionAge: rng.oneOf(["4 seconds", "5 minutes", "5 minutes"] as const),
      // A full server refuses some queries of a page, and serves the others.
      limits: name === webProcesses[0] && rng.happens(0.3) ? { subscriptions: 12 } : {}
    })
    const handle = yield* HttpRouter.toHttpEffect(
      Layer.provide(Layer.fresh(routes), [Layer.succeedContext(services), HttpServer.layerServices])
    )
    const runRequest = yield* FiberSet.makeRuntime()
    const sockets = new Set<Links.SocketEnd>()
    const accept = (url: string, socket: Links.SocketEnd): void => {
      sockets.add(socket)
      socket.onSend = (frame) => countFrame(name, frame)
      handle.pipe(
        Effect.provideService(HttpServerRequest.HttpServerRequest, toUpgradeRequest(url, socket)),
        Effect.scoped,
        Effect.ensuring(Effect.sync(() => sockets.delete(socket) && socket.close())),
        runRequest
      )
    }
    return { sockets, accept }
  })

  /** Starts a node or a web process, unless it runs. */
  const start = Effect.fnUntraced(function* (name: string) {
    if (running.has(name)) return
    const own = yield* Scope.fork(scope)
    running.set(name, { scope: own, ...(yield* Effect.orDie(Scope.provide(serve(name), own))) })
  })

  /** After a power failure, the pages notice only that their pings get no answer. */
  const stop = Effect.fnUntraced(function* (name: string, how: "shutdown" | "crash" | "power failure") {
    const server = running.get(name)
    if (server === undefined) return
    running.delete(name)
    for (const socket of how === "shutdown" ? [] : server.sockets) {
      socket.isSilent = how === "power failure"
      socket.close()
    }
    if (isNode(name)) yield* how === "shutdown" ? cluster.stop(name) : cluster.kill(name)
    yield* Scope.close(server.scope, Exit.void)
  })

  const keys = new Map<number, string>()
  yield* override(globalThis, {
    WebSocket: function connect(url: string) {
      const { page, server } = Links.makeSocketPair(makeLink)
      page.onSend = (frame) => {
        const [, key, id] = /"key":("[^"]*").*"input":\{"id":(\d+)/.exec(frame) ?? []
        if (key !== undefined) keys.set(Number(id), JSON.parse(key) as string)
      }
      page.link.send(() => {
        const reached = running.get(new URL(url).host)
        if (reached === undefined) server.close()
        else reached.accept(url, server)
      })
      return page
    }
  })
  yield* cluster.awaitLeader()
  yield* Effect.forEach([...nodeIds, ...webProcesses], start)

  return {
    cluster,
    start,
    stop,
    /** The servers' ends of all open WebSockets. */
    listSockets: () => Array.from(running.values()).flatMap(({ sockets }) => Array.from(sockets)),
    /** The idempotency keys that the pages have sent, by the id of their post. */
    keys,
    clientLinks,
    cutClients: clients.cut
  }
})

export type Servers = Effect.Success<ReturnType<typeof make>>
