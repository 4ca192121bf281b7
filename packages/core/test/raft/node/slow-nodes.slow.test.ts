/** Whole nodes whose processes pause or whose disks are slow, with the default timeouts. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import type { NodeId } from "../../../src/Identity.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

const start = Effect.fnUntraced(function* (seed: string, size: number, lines: ReadonlyArray<string>) {
  const clocks = new Map<NodeId, NodeClock>()
  const cluster = yield* TestCluster.make(Journal, {
    size,
    seed,
    clockOf: (nodeId, world) => clocks.set(nodeId, clocks.get(nodeId) ?? new NodeClock(world, 0)).get(nodeId)!
  })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("3 seconds")
  const freeze = (nodeId: NodeId) => {
    cluster.network.pause(nodeId)
    clocks.get(nodeId)!.pause()
  }
  /** As in a real process, the timers come before the messages. */
  const thaw = Effect.fnUntraced(function* (nodeIds: ReadonlyArray<NodeId>) {
    for (const nodeId of nodeIds) clocks.get(nodeId)!.resume()
    yield* cluster.advance(1)
    for (const nodeId of nodeIds) cluster.network.resume(nodeId)
  })
  return {
    ...cluster,
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader),
    freeze,
    thaw,
    /** The nodes run for a moment after each second. */
    starve: Effect.fnUntraced(function* (nodeIds: ReadonlyArray<NodeId>, seconds: number) {
      for (let second = 0; second < seconds; second++) {
        nodeIds.forEach(freeze)
        yield* cluster.advance("1 second")
        yield* thaw(nodeIds)
      }
    }),
    slowDown: (millis: number) =>
      Effect.forEach(cluster.nodeIds, (id) => cluster.disk.setWriteLatency(cluster.ownerOf(id), millis)),
    term: () =>
      Math.max(...cluster.nodeIds.filter(cluster.isRunning).map((id) => cluster.state(id).currentTerm)),
    warnings: (text: string) => lines.filter((line) => line.includes(text))
  }
})

type Nodes = Effect.Success<ReturnType<typeof start>>

const test = <E>(
  name: string,
  body: (nodes: Nodes) => Generator<Effect.Effect<unknown, E>, void, never>,
  size = 3
) =>
  it.effect(name, () => {
    const lines: Array<string> = []
    const run = Effect.gen(function* () {
      const nodes = yield* start(name, size, lines)
      yield* Effect.ensuring(
        Effect.gen(() => body(nodes)),
        Effect.forEach(nodes.nodeIds, (id) => nodes.disk.repair(nodes.ownerOf(id)))
      )
    })
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    return Effect.provide(virtually(name, run), Logger.layer([logger]))
  })

describe("pauses", () => {
  for (const millis of [450, 700, 1500, 3050])
    test(`all nodes pause for ${millis} ms, the leader a little longer: no election, no call fails, no stream ends`, function* (nodes) {
      const term = nodes.term()
      const streams = yield* Effect.forEach(nodes.nodeIds, (id) =>
        Effect.forkChild(Stream.runDrain(nodes.node(id).committed({ from: LogIndex.zero })))
      )
      for (let round = 0; round < 3; round++) {
        nodes.nodeIds.forEach(nodes.freeze)
        const calls = yield* Effect.forEach(nodes.nodeIds, (id) =>
          Effect.forkChild(nodes.methods(id).Append({ text: "x" }))
        )
        yield* nodes.advance(millis)
        yield* nodes.thaw(nodes.followers)
        yield* nodes.advance(100)
        for (const id of nodes.followers) assert.strictEqual(nodes.state(id).role._tag, "Follower")
        yield* nodes.thaw([nodes.leader])
        yield* nodes.advance(1030)
        assert.strictEqual(calls[nodes.nodeIds.indexOf(nodes.leader)]!.pollUnsafe()?._tag, "Success")
      }
      assert.strictEqual(nodes.term(), term)
      for (const stream of streams) assert.isUndefined(stream.pollUnsafe())
      assert.isEmpty(nodes.warnings("unhealthy"))
    })

  test("a leader that alone is blocked is replaced within two election timeouts", function* (nodes) {
    nodes.freeze(nodes.leader)
    yield* nodes.advance("1 second")
    const successors = nodes.leaders().filter((id) => id !== nodes.leader)
    yield* nodes.thaw([nodes.leader])
    assert.lengthOf(successors, 1)
  })

  test("followers that are always late still replace their leader, and it still steps down", function* (nodes) {
    nodes.network.isolate(nodes.leader)
    yield* nodes.starve(nodes.nodeIds, 7)
    assert.notStrictEqual(nodes.state(nodes.leader).role._tag, "Leader")
    yield* nodes.starve(nodes.nodeIds, 13)
    assert.lengthOf(nodes.leaders(), 1)
  })

  test("a node that pauses during its writes reports that once a minute, and blames neither disk nor peers", function* (nodes) {
    const follower = nodes.followers[0]!
    yield* nodes.disk.hang(nodes.ownerOf(follower))
    yield* nodes.at(nodes.leader).Append({ text: "x" })
    yield* nodes.advance(10)
    yield* nodes.starve([follower], 5)
    yield* nodes.disk.release(nodes.ownerOf(follower))
    yield* nodes.advance("1 second")
    assert.lengthOf(nodes.warnings("This process did not run"), 1)
    assert.closeTo(nodes.local(follower).running.health.pausedMillis(), 4500, 100)
    assert.isBelow((yield* nodes.node(follower).status).health.fsyncMillis, 700)
    for (const text of ["disk", "unhealthy", "majority"]) assert.isEmpty(nodes.warnings(text))
  })

  test("short pauses, most of which goes unnoticed, are not reported as a slow disk", function* (nodes) {
    const follower = nodes.followers[0]!
    yield* nodes.disk.hang(nodes.ownerOf(follower))
    yield* nodes.at(nodes.leader).Append({ text: "x" })
    for (let round = 0; round < 5; round++) {
      nodes.freeze(follower)
      yield* nodes.advance(140)
      yield* nodes.thaw([follower])
    }
    yield* nodes.disk.release(nodes.ownerOf(follower))
    yield* nodes.advance("1 second")
    assert.isAbove((yield* nodes.node(follower).status).health.fsyncMillis, 250)
    assert.isEmpty(nodes.warnings("disk"))
  })
})

describe("slow disks", () => {
  /** A caller at each running node sends `count` commands, one after the other. */
  const write = (nodes: Nodes, count: number) =>
    nodes.drive(
      Effect.forEach(
        nodes.nodeIds.filter(nodes.isRunning),
        (id) => Effect.repeat(nodes.at(id).Append({ text: "x" }), { times: count - 1 }),
        { concurrency: "unbounded" }
      ),
      { within: "2 minutes" }
    )

  for (const millis of [600, 2000]) {
    test(`every fsync takes ${millis} ms: commands succeed without an election, and each node blames its disk`, function* (nodes) {
      const term = nodes.term()
      yield* nodes.slowDown(millis)
      yield* write(nodes, 4)
      assert.strictEqual(nodes.term(), term)
      assert.lengthOf(nodes.warnings(`The disk is slow: a write to the log took ${millis} ms`), 3)
      for (const text of ["did not run", "unhealthy"]) assert.isEmpty(nodes.warnings(text))
    })

    for (const size of [3, 5])
      for (const isKnown of [true, false])
        test(
          `the leader of ${size} nodes is killed ${isKnown ? "after" : "before"} the first fsyncs of ${millis} ms: commands go on`,
          function* (nodes) {
            yield* nodes.slowDown(millis)
            if (isKnown) yield* write(nodes, 2)
            const term = nodes.term()
            yield* nodes.kill(nodes.leader)
            yield* nodes.until("a new leader", () => nodes.leaders().length > 0, { within: 12 * millis })
            yield* write(nodes, 1)
            if (isKnown) assert.strictEqual(nodes.term(), term + 1)
          },
          size
        )
  }

  test("a leader whose disk hangs among slow ones transfers leadership", function* (nodes) {
    yield* nodes.slowDown(600)
    yield* write(nodes, 2)
    yield* nodes.disk.hang(nodes.ownerOf(nodes.leader))
    yield* write(nodes, 1)
    yield* nodes.advance("5 seconds")
    assert.includeMembers(nodes.followers, [yield* nodes.awaitLeader()])
  })
})
