/**
 * The faults of a simulated run. Each one ends by itself, so the system is healthy when the last has
 * returned.
 */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import { Effect, Random } from "effect"
import type { Coverage } from "./Coverage.ts"
import { healthyLinks, nodeIds, type Servers, webProcesses } from "./Servers.ts"

/** Causes each kind of fault, in a random order. Those in the cluster overlap with those on the way to it. */
export const run = (servers: Servers, rng: Rng, coverage: Coverage) => {
  const { cluster } = servers
  const { disk, network } = cluster
  const pause = (minMillis: number, maxMillis: number) => Effect.sleep(rng.within([minMillis, maxMillis]))
  const drawNode = () => (rng.happens(0.5) ? cluster.leaders()[0] : undefined) ?? rng.oneOf(nodeIds)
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
   * It is too short for the follower to give up its subscribers, but often long enough for it to need a
   * snapshot.
   */
  const briefOutage = Effect.gen(function* () {
    network.isolate(drawFollower())
    yield* pause(200, 450)
    network.heal()
  })

  /** A forwarded reply can overtake the entries, or arrive while the follower still writes them. */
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

  const dropSocketWithState = Effect.sync(() => {
    const sockets = servers.listSockets()
    if (sockets.length === 0) return
    rng.oneOf(sockets).peer.closesAfter = (frame) => {
      const isState = frame.includes('"includedKeys"')
      if (isState) coverage.count("a state that arrives together with its socket's close")
      return isState
    }
  })

  const stall = (listLinks: () => ReadonlyArray<{ readonly stall: (millis: number) => void }>) =>
    Effect.sync(() => {
      const links = listLinks()
      if (links.length === 0) return
      coverage.count("a stalled link")
      rng.oneOf(links).stall(rng.within([100, 1000]))
    })

  const stallSocket = stall(() => servers.listSockets().flatMap(({ link, peer }) => [link, peer.link]))
  const stallClient = stall(() => Array.from(servers.clientLinks))
  const cutClients = Effect.sync(() => void servers.cutClients(rng.oneOf(nodeIds)))

  const inCluster = [
    restartNode("shutdown"),
    restartNode(rng.oneOf(["crash", "power failure"] as const)),
    partition,
    briefOutage,
    briefOutage,
    slowFollower
  ]
  const outside = [
    restartWebProcess,
    cutClients,
    ...[dropSocket, dropSocketWithState, stallSocket, stallClient].flatMap((each) => [each, each, each, each])
  ]

  const runEach = Effect.fnUntraced(function* (faults: ReadonlyArray<Effect.Effect<void>>) {
    for (const fault of yield* Random.shuffle(faults)) yield* Effect.andThen(pause(100, 700), fault)
  })
  return Effect.all([runEach(inCluster), runEach(outside)], { concurrency: 2, discard: true })
}
