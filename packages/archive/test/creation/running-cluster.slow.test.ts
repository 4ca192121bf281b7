/**
 * Tests a restore of a cluster that has not gone. That happens when somebody runs a recovery drill with the
 * archive URL of production, or when one node of a lost cluster is left over.
 *
 * A cluster's _history_ is the backups and log that it has archived. The _guard_ of an empty node restores a
 * history only once that has not grown for 10 seconds. The restore leaves a _marker_ object in the archive,
 * for which every running node looks once a minute.
 *
 * Production is a cluster of three nodes on virtual time, with an object store in memory. Of the restoring
 * node, only the guard is real, and its restore does nothing but write the marker.
 */
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Effect, Metric, Stream } from "effect"
import * as Guard from "../../src/internal/creation/Guard.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layerArchiver, listHistories, logTo } from "../support/Archiving.ts"

/** Enough for a guard, which looks every 3 seconds, to see that a history has not grown for 10. */
const timeToRestore = "15 seconds"

/** Starts production, and archives one write. */
const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const log: Array<string> = []
  const config = { heartbeatInterval: 500, electionTimeout: 2000, consistencyCheckInterval: 2000 }
  const cluster = yield* RaftTest.make(Chain, { app: layerArchiver(store), config, trace: false }).pipe(
    logTo(log)
  )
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
  /**
   * Starts the guard of an empty node whose setting `restore` names production's history. It keeps updating
   * the result with its reason for waiting, and with the last index that it has restored, which is 0 until
   * then.
   */
  const startRestore = Effect.gen(function* () {
    const seen = { reason: "", restoredIndex: 0 }
    const run: Guard.Restore["run"] = (_setting, _owner, { endIndex }) => {
      seen.restoredIndex = endIndex
      return store.put(marker, Stream.succeed(Buffer.from(String(endIndex))))
    }
    const guard = Guard.make(store, { setting: { history, at: "latest" }, run })
    const report = (reason: string) => {
      seen.reason = reason
    }
    yield* guard(owner, report).pipe(logTo([]), Effect.forkScoped({ startImmediately: true }))
    return seen
  })
  /**
   * For each node of production: the marker that its status names, and the gauge that is 1 if there is one.
   */
  const reports = Effect.forEach(
    cluster.nodeIds,
    Effect.fnUntraced(function* (nodeId) {
      const gauge = (yield* Metric.snapshot).find(
        ({ attributes, id }) => id === "raft_archive_continued" && attributes?.["node"] === nodeId
      )
      const { archive } = yield* cluster.node(nodeId).status
      return { marker: archive!.continuedMarker, gauge: gauge?.state }
    })
  )
  return { cluster, history, leader, log, marker, reports, startRestore, store, write }
})

it.effect("a restore waits while production writes, and has the last write once production is gone", () =>
  Effect.gen(function* () {
    const { cluster, history, leader, startRestore, write } = yield* start
    const drill = yield* startRestore
    // One write every 5 seconds.
    yield* Effect.replicateEffect(write, 8)
    expect(drill).toEqual({
      restoredIndex: 0,
      reason: expect.stringContaining(`${history} is still growing`) as string
    })

    const { index } = cluster.stateOf(Chain, leader)
    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    yield* cluster.advance(timeToRestore)
    expect(drill.restoredIndex).toBeGreaterThanOrEqual(index)
  })
)

it.effect(
  "an idle production can be restored, but then each node reports it, and a second restore waits",
  () =>
    Effect.gen(function* () {
      const { cluster, history, log, marker, reports, startRestore, store, write } = yield* start

      // The drill restores the history. Production's consistency checks add entries to its log, but those are
      // not uploaded, so it looks like a lost cluster.
      const drill = yield* startRestore
      yield* cluster.advance(timeToRestore)
      expect(drill.restoredIndex).toBeGreaterThan(0)

      // Production finds the marker, and so does a second restore.
      const secondRestore = yield* startRestore
      yield* cluster.advance("1 minute")
      expect(yield* reports).toEqual(cluster.nodeIds.map(() => ({ marker, gauge: { value: 1 } })))
      expect(secondRestore.reason).toMatch(
        new RegExp(`to ${history} \\(1970\\S+ to \\S+; restored before\\)`)
      )

      // Production writes again. Each node has logged the restore only once, and the second restore tells its
      // operator that the history has grown.
      yield* Effect.andThen(write, cluster.advance("1 minute"))
      expect(log.filter((line) => line.startsWith("Another cluster has restored"))).toHaveLength(
        cluster.nodeIds.length
      )
      expect(secondRestore.restoredIndex).toBe(0)
      expect(secondRestore.reason).toMatch(
        new RegExp(`to ${history} \\(.*and has grown since.*archive: ${marker}`)
      )

      // Once the marker is deleted, the history is restored again, with the later write.
      yield* store.delete(marker)
      yield* cluster.advance(timeToRestore)
      expect(secondRestore.restoredIndex).toBeGreaterThan(drill.restoredIndex)
    })
)

it.effect(
  "a node that is left without a quorum does not delay a restore, and reports it until the marker is deleted",
  () =>
    Effect.gen(function* () {
      const { cluster, leader, marker, startRestore, store } = yield* start
      for (const nodeId of cluster.nodeIds) if (nodeId !== leader) yield* cluster.kill(nodeId)
      yield* cluster.restart(leader)
      const restore = yield* startRestore
      yield* cluster.advance(timeToRestore)
      expect(restore.restoredIndex).toBeGreaterThan(0)

      const reported = Effect.map(cluster.node(leader).status, ({ archive }) => archive!.continuedMarker)
      yield* cluster.advance("1 minute")
      expect(yield* reported).toBe(marker)
      yield* Effect.andThen(store.delete(marker), cluster.advance("1 minute"))
      expect(yield* reported).toBeUndefined()
    })
)
