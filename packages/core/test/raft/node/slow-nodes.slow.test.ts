/**
 * Tests clusters whose processes pause or whose disks are slow (docs/decisions/election-timeouts.md).
 *
 * A _pause_ is a time in which a process does not run, for example because of garbage collection. A node
 * notices it because a timer, which ticks every 100 ms, fires late. So up to 100 ms of each pause go
 * unnoticed. The node must not mistake its own pause for a failure of its peers or its disk.
 *
 * The nodes are real, and run on virtual time with a simulated network and disks. They have the default
 * timeouts: 500 ms for an election, and 3 s for a request.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { NodeId } from "../../../src/Identity.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

/**
 * Starts a cluster, lets it settle under its first leader, and returns it with some more methods. `logLines`
 * is the growing list of what its nodes log.
 */
const start = Effect.fnUntraced(function* ({
  seed,
  size,
  logLines
}: {
  readonly seed: string
  readonly size: number
  readonly logLines: ReadonlyArray<string>
}) {
  /** Each node has a clock of its own, so that its timers can be paused. */
  const clocks = new Map<NodeId, NodeClock>()
  const cluster = yield* TestCluster.make(Journal, {
    size,
    seed,
    clockOf: (nodeId, clusterClock) => {
      if (!clocks.has(nodeId)) clocks.set(nodeId, new NodeClock(clusterClock, 0))
      return clocks.get(nodeId)!
    }
  })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("3 seconds")

  /** Begins a pause: the node gets no messages, and its timers do not fire. */
  const freeze = (nodeId: NodeId) => {
    cluster.network.pause(nodeId)
    clocks.get(nodeId)!.pause()
  }
  /** Ends the pause of these nodes. As in a real process, overdue timers fire before messages are read. */
  const thaw = Effect.fnUntraced(function* (nodeIds: ReadonlyArray<NodeId>) {
    for (const nodeId of nodeIds) clocks.get(nodeId)!.resume()
    yield* cluster.advance(1)
    for (const nodeId of nodeIds) cluster.network.resume(nodeId)
  })
  return {
    ...cluster,
    /** The first leader. This field and `followers` do not change with later elections. */
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader),
    freeze,
    thaw,
    /** Pauses the nodes for one second after another, and lets them run for only 1 ms in between. */
    starve: Effect.fnUntraced(function* (
      nodeIds: ReadonlyArray<NodeId>,
      { seconds }: { readonly seconds: number }
    ) {
      for (let second = 0; second < seconds; second++) {
        nodeIds.forEach(freeze)
        yield* cluster.advance("1 second")
        yield* thaw(nodeIds)
      }
    }),
    /** Makes each write on every node's disk take `millis`. */
    slowDownDisks: (millis: number) =>
      Effect.forEach(cluster.nodeIds, (id) => cluster.disk.setWriteLatency(cluster.ownerOf(id), millis)),
    highestTerm: () =>
      Math.max(...cluster.nodeIds.filter(cluster.isRunning).map((id) => cluster.state(id).currentTerm)),
    linesWith: (text: string) => logLines.filter((line) => line.includes(text))
  }
})

type Nodes = Effect.Success<ReturnType<typeof start>>

/** Declares a test that runs `body` on a cluster from `start`. The title is also the seed. */
const test = <E>(
  name: string,
  body: (nodes: Nodes) => Generator<Effect.Effect<unknown, E>, void, never>,
  { size = 3 } = {}
) =>
  it.effect(name, () => {
    const logs = LogCapture.make()
    const run = Effect.gen(function* () {
      const nodes = yield* start({ seed: name, size, logLines: logs.lines })
      // The disks are repaired at the end, so that no node has to stop with a write that hangs.
      yield* Effect.ensuring(
        Effect.gen(() => body(nodes)),
        Effect.forEach(nodes.nodeIds, (id) => nodes.disk.repair(nodes.ownerOf(id)))
      )
    })
    return Effect.provide(onVirtualTime(name, run), logs.layer)
  })

describe("pauses", () => {
  // These pauses last just under one election timeout, over one, over two, and just over the request timeout.
  for (const millis of [450, 700, 1500, 3050])
    test(`all nodes pause for ${millis} ms, the leader a little longer: no election, no call fails, no stream ends`, function* (nodes) {
      const term = nodes.highestTerm()
      const streams = yield* Effect.forEach(nodes.nodeIds, (id) =>
        Effect.forkChild(Stream.runDrain(nodes.node(id).committed({ from: LogIndex.zero })))
      )

      // In each round, every node has a call in progress during the pause.
      for (let round = 0; round < 3; round++) {
        nodes.nodeIds.forEach(nodes.freeze)
        const calls = yield* Effect.forEach(nodes.nodeIds, (id) =>
          Effect.forkChild(nodes.methods(id).Append({ text: "x" }))
        )
        yield* nodes.advance(millis)

        // The followers wake up first, and must not take the silence for a failure of the leader.
        yield* nodes.thaw(nodes.followers)
        yield* nodes.advance(100)
        for (const id of nodes.followers) assert.strictEqual(nodes.state(id).role._tag, "Follower")

        // The leader wakes up too, and a little more than two election timeouts pass.
        yield* nodes.thaw([nodes.leader])
        yield* nodes.advance(1030)
        for (const call of calls) assert.strictEqual(call.pollUnsafe()?._tag, "Success")
      }

      assert.strictEqual(nodes.highestTerm(), term)
      for (const stream of streams) assert.isUndefined(stream.pollUnsafe())
      assert.isEmpty(nodes.linesWith("unhealthy"))
    })

  test("a leader that pauses alone is replaced within two election timeouts", function* (nodes) {
    nodes.freeze(nodes.leader)
    yield* nodes.advance("1 second")
    const successors = nodes.leaders().filter((id) => id !== nodes.leader)
    yield* nodes.thaw([nodes.leader])
    assert.lengthOf(successors, 1)
  })

  test("although all nodes pause again and again, an isolated leader steps down and is replaced", function* (nodes) {
    // Only the unnoticed 100 ms of each pause count towards a timeout, so an election timeout takes about
    // five pauses. The leader gets seven to step down, and the others get 20 in all to replace it.
    nodes.network.isolate(nodes.leader)
    yield* nodes.starve(nodes.nodeIds, { seconds: 7 })
    assert.notStrictEqual(nodes.state(nodes.leader).role._tag, "Leader")
    yield* nodes.starve(nodes.nodeIds, { seconds: 13 })
    assert.lengthOf(nodes.leaders(), 1)
  })

  /**
   * Lets a node's hanging write finish, and returns the duration that the node reports for it. The status
   * shows only the latest write, so it is read before the node stores the commit index of its quiet log.
   */
  const finishWrite = Effect.fnUntraced(function* (nodes: Nodes, nodeId: Nodes["leader"]) {
    yield* nodes.disk.release(nodes.ownerOf(nodeId))
    yield* nodes.advance(10)
    return (yield* nodes.node(nodeId).status).health.fsyncMillis
  })

  test("a node that pauses five times during a write warns once, and blames neither its disk nor its peers", function* (nodes) {
    const follower = nodes.followers[0]!
    // The follower's write stays in progress for as long as its disk hangs.
    yield* nodes.disk.hang(nodes.ownerOf(follower))
    yield* nodes.at(nodes.leader).Append({ text: "x" })
    yield* nodes.advance(10)
    yield* nodes.starve([follower], { seconds: 5 })
    const fsyncMillis = yield* finishWrite(nodes, follower)
    yield* nodes.advance("1 second")

    assert.lengthOf(nodes.linesWith("This process did not run"), 1)
    // The node notices 900 ms of each pause. The other 500 ms in all count as the time of the write, and
    // the bound adds a margin of 200 ms.
    assert.closeTo(nodes.local(follower).running.health.pausedMillis(), 5 * 900, 100)
    assert.isBelow(fsyncMillis, 500 + 200)
    for (const text of ["disk", "unhealthy", "majority"]) assert.isEmpty(nodes.linesWith(text))
  })

  test("short pauses during a write, which go mostly unnoticed, are not reported as a slow disk", function* (nodes) {
    const follower = nodes.followers[0]!
    yield* nodes.disk.hang(nodes.ownerOf(follower))
    yield* nodes.at(nodes.leader).Append({ text: "x" })
    for (let round = 0; round < 5; round++) {
      nodes.freeze(follower)
      yield* nodes.advance(140)
      yield* nodes.thaw([follower])
    }
    const fsyncMillis = yield* finishWrite(nodes, follower)
    yield* nodes.advance("1 second")

    // The write seems to have taken over half an election timeout, which normally causes the warning.
    assert.isAbove(fsyncMillis, 250)
    assert.isEmpty(nodes.linesWith("disk"))
  })
})

describe("slow disks", () => {
  /** A caller at each running node sends this many commands, one after the other. */
  const writeAtEachNode = (nodes: Nodes, { commands }: { readonly commands: number }) =>
    nodes.drive(
      Effect.forEach(
        nodes.nodeIds.filter(nodes.isRunning),
        (id) => Effect.repeat(nodes.at(id).Append({ text: "x" }), { times: commands - 1 }),
        { concurrency: "unbounded" }
      ),
      { within: "2 minutes" }
    )

  /** Waits until all running nodes have committed the whole log of a leader, so that it has no rival. */
  const untilAllFollowLeader = (nodes: Nodes, withinMillis: number) =>
    nodes.until(
      "all running nodes have committed the leader's log",
      () => {
        const [leader] = nodes.leaders()
        if (leader === undefined) return false
        const { lastIndex } = nodes.state(leader).log
        return nodes.nodeIds.filter(nodes.isRunning).every((id) => nodes.state(id).commitIndex >= lastIndex)
      },
      { within: withinMillis }
    )

  // Both times exceed the election timeout. The second is about the most at which commands still succeed.
  for (const millis of [600, 2000]) {
    test(`every fsync takes ${millis} ms: commands succeed without an election, and each node blames its disk`, function* (nodes) {
      const term = nodes.highestTerm()
      yield* nodes.slowDownDisks(millis)
      yield* writeAtEachNode(nodes, { commands: 4 })
      assert.strictEqual(nodes.highestTerm(), term)
      assert.lengthOf(nodes.linesWith(`The disk is slow: a write to the log took ${millis} ms`), 3)
      for (const text of ["did not run", "unhealthy"]) assert.isEmpty(nodes.linesWith(text))
    })

    // A node stretches its election timeout once it has seen two slow writes. Then one election is enough.
    // Otherwise the nodes first have to learn during the elections that their disks are slow.
    for (const size of [3, 5])
      for (const hasSeenSlowWrites of [true, false])
        test(
          `the leader of ${size} nodes is killed ${hasSeenSlowWrites ? "after" : "before"} the first fsyncs of ${millis} ms: a new leader serves commands`,
          function* (nodes) {
            yield* nodes.slowDownDisks(millis)
            if (hasSeenSlowWrites) yield* writeAtEachNode(nodes, { commands: 2 })
            const term = nodes.highestTerm()
            yield* nodes.kill(nodes.leader)
            yield* nodes.until("a new leader", () => nodes.leaders().length > 0, { within: 12 * millis })
            // While five nodes are still learning, a rival may get its pre-votes just as the winner gets its
            // votes. It then deposes that leader one fsync later, and commands that were sent in between have
            // an unknown outcome. Such a cluster settles after about six more fsyncs, and we allow twice
            // that.
            const mayHaveRival = size === 5 && !hasSeenSlowWrites
            if (mayHaveRival) yield* untilAllFollowLeader(nodes, 12 * millis)
            yield* writeAtEachNode(nodes, { commands: 1 })
            if (hasSeenSlowWrites) assert.strictEqual(nodes.highestTerm(), term + 1)
          },
          { size }
        )
  }

  test("a leader whose disk hangs among slow ones transfers leadership", function* (nodes) {
    yield* nodes.slowDownDisks(600)
    yield* writeAtEachNode(nodes, { commands: 2 })
    yield* nodes.disk.hang(nodes.ownerOf(nodes.leader))
    yield* writeAtEachNode(nodes, { commands: 1 })
    yield* nodes.advance("5 seconds")
    assert.includeMembers(nodes.followers, [yield* nodes.awaitLeader()])
  })
})
