/**
 * A drill with production's settings, while production still runs. On virtual time, so the restore only
 * writes its marker.
 */
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Effect, Metric, Stream } from "effect"
import * as Guard from "../../src/internal/creation/Guard.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layer, listHistories, logTo } from "../support/Archiving.ts"

const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const log: Array<string> = []
  const config = { heartbeatInterval: 500, electionTimeout: 2000, consistencyCheckInterval: 2000 }
  const cluster = yield* RaftTest.make(Chain, { app: layer(store), config, trace: false }).pipe(logTo(log))
  const leader = yield* cluster.awaitLeader({ within: "1 minute" })
  const write = Effect.andThen(cluster.client(Chain).Add({ value: 1 }), cluster.advance("5 seconds"))
  yield* write
  const history = (yield* listHistories(store))[0]!.name
  const marker = Keys.toContinuedKey(history)
  const { clusterName, groupId } = yield* cluster.node(leader).status
  const owner = {
    clusterName: ClusterName.make(clusterName),
    groupId: GroupId.make(groupId),
    nodeId: NodeId.make("n1")
  }
  /** Starts the guard of an empty node that has the setting. */
  const startRestore = Effect.gen(function* () {
    const seen = { reason: "", restoredIndex: 0 }
    const run: Guard.Restore["run"] = (_setting, _owner, lastIndex) => {
      seen.restoredIndex = lastIndex
      return store.put(marker, Stream.succeed(Buffer.from(String(lastIndex))))
    }
    const guard = Guard.make(store, { setting: { history, at: "latest" }, run })
    yield* Effect.forkScoped(logTo([])(guard(owner, (reason) => void (seen.reason = reason))), {
      startImmediately: true
    })
    return seen
  })
  /** What each node reports in its status and its metric. */
  const reports = Effect.forEach(
    cluster.nodeIds,
    Effect.fnUntraced(function* (nodeId) {
      const gauge = (yield* Metric.snapshot).find(
        ({ attributes, id }) => id === "raft_archive_continued" && attributes?.["node"] === nodeId
      )
      return [(yield* cluster.node(nodeId).status).archive!.continuedMarker, gauge?.state]
    })
  )
  return { cluster, history, leader, log, marker, reports, startRestore, store, write }
})

it.effect("a restore waits while production writes, and has the last write once production is gone", () =>
  Effect.gen(function* () {
    const { cluster, history, leader, startRestore, write } = yield* start
    const drill = yield* startRestore
    yield* Effect.replicateEffect(write, 8)
    expect(drill).toEqual({
      restoredIndex: 0,
      reason: expect.stringContaining(`${history} is still growing`) as string
    })
    const { index } = cluster.stateOf(Chain, leader)
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    yield* cluster.advance("15 seconds")
    expect(drill.restoredIndex).toBeGreaterThanOrEqual(index)
  })
)

it.effect(
  "an idle production is restored, reports that on each node, and is offered with its later writes",
  () =>
    Effect.gen(function* () {
      const { cluster, history, log, marker, reports, startRestore, store, write } = yield* start
      // Production's checks keep adding entries to its log, but they are not uploaded.
      const drill = yield* startRestore
      yield* cluster.advance("15 seconds")
      expect(drill.restoredIndex).toBeGreaterThan(0)
      const waiting = yield* startRestore
      yield* cluster.advance("1 minute")
      expect(yield* reports).toEqual(cluster.nodeIds.map(() => [marker, { value: 1 }]))
      expect(waiting.reason).toMatch(new RegExp(`to ${history} \\(1970\\S+ to \\S+; restored before\\)`))

      yield* Effect.andThen(write, cluster.advance("1 minute"))
      expect(log.filter((line) => line.startsWith("Another cluster has restored"))).toHaveLength(3)
      expect(waiting.restoredIndex).toBe(0)
      expect(waiting.reason).toMatch(new RegExp(`to ${history} \\(.*and has grown since.*archive: ${marker}`))

      // Once the history is released, it can be restored again.
      yield* store.delete(marker)
      yield* cluster.advance("15 seconds")
      expect(waiting.restoredIndex).toBeGreaterThan(drill.restoredIndex)
    })
)

it.effect("a leftover node delays no restore, and reports it until the marker is deleted", () =>
  Effect.gen(function* () {
    const { cluster, leader, marker, startRestore, store } = yield* start
    for (const nodeId of cluster.nodeIds) if (nodeId !== leader) yield* cluster.kill(nodeId)
    yield* cluster.restart(leader)
    const restore = yield* startRestore
    yield* cluster.advance("15 seconds")
    expect(restore.restoredIndex).toBeGreaterThan(0)
    const reported = Effect.map(cluster.node(leader).status, ({ archive }) => archive!.continuedMarker)
    yield* cluster.advance("1 minute")
    expect(yield* reported).toBe(marker)
    yield* Effect.andThen(store.delete(marker), cluster.advance("1 minute"))
    expect(yield* reported).toBeUndefined()
  })
)
