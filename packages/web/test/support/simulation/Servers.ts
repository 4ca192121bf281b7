/**
 * The servers of the simulation of pages (see `Run.ts`): a cluster of three nodes, each with a web server of
 * its own, and two _web processes_, which have no node and reach the cluster as remote clients.
 *
 * Each server runs the real `MachineWeb` routes, but listens on no port. `make` replaces the global
 * `WebSocket`, so that a page which connects to `ws://<server>/rooms?user=<id>` gets a simulated socket
 * (`Links.ts`) to the server with that name, as that user.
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
import { skippedStatus } from "../../../src/internal/Rpcs.ts"
import * as MachineWeb from "../../../src/MachineWeb.ts"
import type { Coverage } from "./Coverage.ts"
import * as Links from "./Links.ts"
import { contract, type Rooms } from "./Rooms.ts"
import { override } from "./VirtualBrowser.ts"

export const nodeIds = ["n1", "n2", "n3"].map((name) => NodeId.make(name))
export const webProcesses = ["web1", "web2"]

const isNode = (name: string): name is NodeId => !webProcesses.includes(name)

/**
 * The nodes take snapshots so often, and keep so little of their log, that a follower needs a snapshot even
 * after an outage that is too short for it to lose its pages.
 */
const config = { snapshotEveryEntries: 6, snapshotTrailingEntries: 1 }

/** The network between the nodes while there is no fault. The delays are in milliseconds. */
export const healthyLinks = LinkFaults.resolve({ requestDelay: [2, 15], replyDelay: [2, 15], inOrder: true })

/** A running node or web process. */
interface Server {
  readonly scope: Scope.Closeable
  /** The server's ends of its WebSockets. */
  readonly sockets: Set<Links.SocketEnd>
  /** Serves a page's upgrade request on this end of a new socket. */
  readonly accept: (url: string, socket: Links.SocketEnd) => void
}

/** Makes the HTTP request with which a page opens a WebSocket. Upgrading it yields the simulated socket. */
export const toUpgradeRequest = (
  url: string,
  socket: Links.SocketEnd
): HttpServerRequest.HttpServerRequest => {
  const request = new Request(url.replace("ws", "http"), { headers: { upgrade: "websocket" } })
  const upgrade = Socket.fromWebSocket(
    Effect.sync(() => {
      socket.accept()
      return socket as unknown as WebSocket
    })
  )
  return Object.defineProperty(HttpServerRequest.fromWeb(request), "upgrade", { value: upgrade })
}

/** Starts all servers, and returns the controls for them. They stop when the Scope closes. */
export const make = Effect.fnUntraced(function* (machine: Rooms, seed: string, rng: Rng, coverage: Coverage) {
  /** The servers that are up, by name. */
  const running = new Map<string, Server>()
  const cluster = yield* TestCluster.make(machine, {
    size: nodeIds.length,
    seed,
    config,
    network: healthyLinks,
    trace: false,
    app: Layer.empty,
    // Each node tells its peers its address for clients, which here is its id.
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

  // The network on which the web processes reach the nodes.
  const clients = yield* MemoryClientTransport.make
  const clientLinks = new Set<Links.Link>()
  const layerClient = Layer.provide(
    machine.layerClient({ endpoints: nodeIds, clusterName: "test" }),
    Layer.succeed(RaftClientTransport, Links.delayTransport(clients.transport, makeLink, clientLinks))
  )

  /**
   * Counts the situations that a frame from the server `name` shows. `src/internal/Rpcs.ts` has its fields.
   */
  const countFrame = (name: string, frame: string): void => {
    if (frame.includes(`"status":${skippedStatus}`)) coverage.count("a skipped command")
    if (frame.includes('"patch"')) coverage.count("a patch")
    const includesSeveralKeys = /"includedKeys":\["[^"]*",/.test(frame)
    if (includesSeveralKeys) coverage.count("a state that includes several commands")

    const isState = frame.includes('"results"')
    if (!isNode(name)) {
      if (isState) coverage.count("a state from a web process")
      return
    }
    const isLeader = cluster.leaders().includes(name)
    if (isState) coverage.count(isLeader ? "a state from a leader" : "a state from a follower")

    // The reply to a post is the version that it has made. A stale read returns the follower's own version.
    const reply = /"Success","value":(\d+)/.exec(frame)
    if (reply === null || isLeader) return
    const postedVersion = Number(reply[1])
    const countIfBehind = (appliedVersion: number) => {
      if (appliedVersion < postedVersion)
        coverage.count("a reply before its follower has applied the command")
    }
    const readAppliedVersion = cluster.methods(name).Version({}, { consistency: "stale" })
    runFork(Effect.ignore(Effect.map(readAppliedVersion, countIfBehind)))
  }

  /** Starts a node, lets the web processes connect to it, and returns the services for its own web server. */
  const startNode = Effect.fnUntraced(function* (nodeId: NodeId) {
    yield* cluster.start(nodeId)
    yield* cluster.awaitApps
    yield* clients.listen(nodeId, cluster.local(nodeId).clientService)
    return (yield* cluster.app(nodeId)!) as Context.Context<Rooms["Identifier"]>
  })

  /** Starts a node or a web process with its routes. Some of its options are drawn anew at each start. */
  const serve = Effect.fnUntraced(function* (name: string) {
    const services = yield* isNode(name) ? startNode(name) : Layer.build(Layer.fresh(layerClient))
    const routes = MachineWeb.layer("rooms", contract, machine, {
      caller: ({ url }) => Effect.succeed(Caller.web(url.split("user=")[1]!)),
      // With the short age, pages have to renew their sockets during the run.
      maxConnectionAge: rng.oneOf(["4 seconds", "5 minutes", "5 minutes"] as const),
      // Sometimes one web process has room for few live queries. It then refuses some queries of a page, and
      // serves the others.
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
        Effect.ensuring(
          Effect.sync(() => {
            if (sockets.delete(socket)) socket.close()
          })
        ),
        runRequest
      )
    }
    return { sockets, accept }
  })

  /** Starts a node or a web process, unless it is running. */
  const start = Effect.fnUntraced(function* (name: string) {
    if (running.has(name)) return
    const serverScope = yield* Scope.fork(scope)
    const { accept, sockets } = yield* Effect.orDie(Scope.provide(serve(name), serverScope))
    running.set(name, { scope: serverScope, sockets, accept })
  })

  /**
   * Stops a node or a web process, if it is running. In a shutdown, the server closes its sockets itself. In
   * a crash, they break at once. After a power failure, the pages notice only that their pings get no
   * answer.
   */
  const stop = Effect.fnUntraced(function* (name: string, how: "shutdown" | "crash" | "power failure") {
    const server = running.get(name)
    if (server === undefined) return
    running.delete(name)
    if (how !== "shutdown") {
      for (const socket of server.sockets) {
        socket.isSilent = how === "power failure"
        socket.close()
      }
    }
    if (isNode(name)) yield* how === "shutdown" ? cluster.stop(name) : cluster.kill(name)
    yield* Scope.close(server.scope, Exit.void)
  })

  const keysByPostId = new Map<number, string>()
  /** If a page's frame is a post, records its idempotency key. */
  const recordKey = (frame: string): void => {
    const [, keyJson, postId] = /"key":("[^"]*").*"input":\{"id":(\d+)/.exec(frame) ?? []
    if (keyJson !== undefined) keysByPostId.set(Number(postId), JSON.parse(keyJson) as string)
  }

  yield* override(globalThis, {
    // Pages call this with `new`, so it cannot be an arrow function.
    WebSocket: function connect(url: string) {
      const { page, server } = Links.makeSocketPair(makeLink)
      page.onSend = recordKey
      // The upgrade request travels over the link, and the connection fails if the server is down on arrival.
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
    keysByPostId,
    /** The links of the open connections between web processes and nodes. */
    clientLinks,
    /** Breaks the web processes' connections to one node. */
    cutClients: clients.cut
  }
})

export type Servers = Effect.Success<ReturnType<typeof make>>
