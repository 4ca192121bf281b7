/**
 * The faults of a simulated run of pages (see `Run.ts`). Some hit the cluster: restarts, partitions and a
 * slow follower. The others hit what lies between the pages and the cluster: the web processes, their
 * connections to the nodes, and the pages' WebSockets. No fault is permanent, so the system can recover once
 * `run` has returned.
 */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { Array as Arr, Effect, Random } from "effect"
import type { Coverage } from "./Coverage.ts"
import { healthyLinks, nodeIds, type Servers, webProcesses } from "./Servers.ts"

/**
 * Causes each kind of fault at least once. The faults in the cluster follow each other in a random order, and
 * so do those outside it. The two sequences run concurrently.
 */
export const run = (servers: Servers, rng: Rng, coverage: Coverage) => {
  const { cluster } = servers
  const { disk, network } = cluster
  const pause = (minMillis: number, maxMillis: number) => Effect.sleep(rng.within([minMillis, maxMillis]))
  /** Picks the leader half of the time, if there is one, and otherwise any node. */
  const drawNode = () => {
    const leader = rng.happens(0.5) ? cluster.leaders()[0] : undefined
    return leader ?? rng.oneOf(nodeIds)
  }
  const drawFollower = () => rng.oneOf(nodeIds.filter((nodeId) => nodeId !== cluster.leaders()[0]))

  const restartNode = Effect.fnUntraced(function* (how: Parameters<Servers["stop"]>[1]) {
    const nodeId = drawNode()
    coverage.count(how === "shutdown" ? "a restarted node" : "a killed node")
    yield* servers.stop(nodeId, how)
    yield* pause(0, 1000)
    yield* servers.start(nodeId)
  })

  const partition = Effect.gen(function* () {
    coverage.count("a partition")
    network.isolate(drawNode())
    yield* pause(300, 1500)
    network.heal()
  })

  /**
   * Isolates a follower too briefly for it to end the live queries of its pages, but often long enough for it
   * to need a snapshot. It then installs that snapshot while it serves pages.
   */
  const briefOutage = Effect.gen(function* () {
    network.isolate(drawFollower())
    yield* pause(200, 450)
    network.heal()
  })

  /**
   * Slows down either the links to a follower or its disk. When that follower forwards a page's command, the
   * leader's reply can then overtake the log entries, or arrive while the follower is still writing them.
   */
  const slowFollower = Effect.gen(function* () {
    const to = drawFollower()
    const links = nodeIds.filter((from) => from !== to).map((from) => ({ from, to }))
    const slow = LinkFaults.resolve({ requestDelay: [20, 300], replyDelay: [0, 20] })
    if (rng.happens(0.5)) for (const link of links) network.configureLink(link, slow)
    else yield* disk.setWriteLatency(cluster.ownerOf(to), rng.within([50, 400]))
    yield* pause(500, 1500)
    for (const link of links) network.configureLink(link, healthyLinks)
    yield* disk.repair(cluster.ownerOf(to))
  })

  const restartWebProcess = Effect.gen(function* () {
    const name = rng.oneOf(webProcesses)
    coverage.count("a restarted web process")
    yield* servers.stop(name, "crash")
    yield* pause(0, 300)
    yield* servers.start(name)
  })

  const dropSocket = Effect.sync(() => {
    const sockets = servers.listSockets()
    if (sockets.length === 0) return
    coverage.count("a dropped socket")
    // Either end may notice it first.
    rng.oneOf(sockets.flatMap((socket) => [socket, socket.peer])).close()
  })

  /**
   * Makes a page's socket close right after its next state (a message with the results of its live queries)
   * that includes one of its commands. The page has then received that state, but not yet processed it.
   */
  const dropSocketWithState = Effect.sync(() => {
    const sockets = servers.listSockets()
    if (sockets.length === 0) return
    const pageEnd = rng.oneOf(sockets).peer
    pageEnd.closesAfter = (frame) => {
      const includesCommands = frame.includes('"includedKeys"')
      if (includesCommands) coverage.count("a state that arrives together with its socket's close")
      return includesCommands
    }
  })

  /** Stalls one of the links that exist when the fault runs. */
  const stall = (listLinks: () => ReadonlyArray<{ readonly stall: (millis: number) => void }>) =>
    Effect.sync(() => {
      const links = listLinks()
      if (links.length === 0) return
      coverage.count("a stalled link")
      rng.oneOf(links).stall(rng.within([100, 1000]))
    })

  const stallSocket = stall(() => servers.listSockets().flatMap(({ link, peer }) => [link, peer.link]))
  const stallWebProcessLink = stall(() => Array.from(servers.clientLinks))
  /** Breaks the connections of the web processes to one node. */
  const cutWebProcessesFromNode = Effect.sync(() => {
    servers.cutClients(rng.oneOf(nodeIds))
  })

  const inCluster = [
    restartNode("shutdown"),
    restartNode(rng.oneOf(["crash", "power failure"] as const)),
    partition,
    briefOutage,
    briefOutage,
    slowFollower
  ]
  const outsideCluster = [
    restartWebProcess,
    cutWebProcessesFromNode,
    // Each of these hits only one of many connections, so it occurs four times.
    ...[dropSocket, dropSocketWithState, stallSocket, stallWebProcessLink].flatMap((fault) =>
      Arr.replicate(fault, 4)
    )
  ]

  const runShuffled = Effect.fnUntraced(function* (faults: ReadonlyArray<Effect.Effect<void>>) {
    for (const fault of yield* Random.shuffle(faults)) yield* Effect.andThen(pause(100, 700), fault)
  })
  return Effect.all([runShuffled(inCluster), runShuffled(outsideCluster)], { concurrency: 2, discard: true })
}
