/**
 * Tests that a leader reads a backup before the retention makes it the only one, and replaces it if it is
 * damaged. The node runs on virtual time, and the object store is in memory.
 */
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Bytes, Effect, Stream } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  Chain,
  intercept,
  layerArchiver,
  layerDigest,
  listHistories,
  logTo,
  unavailable
} from "../support/Archiving.ts"

/** A byte of the format version, which follows the 8 magic bytes. */
const versionByte = 9
/** A byte of the last digest, so that only a reader who gets to the end notices the damage. */
const lastByte = -1

const flipBit = (bytes: Uint8Array, at: number) => bytes.with(at, bytes.at(at)! ^ 1)

/**
 * Starts a single node whose archive has two backups, and which gets no more writes. With a retention of a
 * minute, the leader looks for expired objects every 15 seconds, and the older backup expires after 75.
 */
const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const faults = { refusesBackups: false, damagesDownloads: false }
  const counts = { downloads: 0 }
  const faultyStore: ObjectStore.Service = {
    ...intercept(store, (request, name) =>
      faults.refusesBackups && /^put .*\.backup$/.test(name) ? unavailable : request
    ),
    get: (key) => {
      if (!key.endsWith(".backup")) return store.get(key)
      counts.downloads += 1
      return Stream.map(store.get(key), (bytes) =>
        faults.damagesDownloads ? flipBit(bytes, lastByte) : bytes
      )
    }
  }
  const lines: Array<string> = []
  const cluster = yield* RaftTest.make(Chain, {
    size: 1,
    // Rare heartbeats make hours of virtual time cheap.
    config: { electionTimeout: "200 seconds", heartbeatInterval: "60 seconds" },
    app: layerArchiver(faultyStore, { retention: "1 minute", backupAfterSegments: 1 })
  }).pipe(logTo(lines))
  yield* cluster.awaitLeader({ within: "10 minutes" })
  yield* cluster.advance("1 second")
  yield* cluster.client(Chain).Add({ value: 1 })
  yield* cluster.advance("2 seconds")
  const backups = Effect.map(listHistories(store), ([history]) => history!.backups)
  const [older, newer] = yield* backups

  return {
    cluster,
    faults,
    counts,
    lines,
    backups,
    older: older!,
    newer: newer!,
    problem: Effect.suspend(() => Effect.map(cluster.node("n1").status, ({ archive }) => archive!.problem)),
    damageNewer: Effect.fnUntraced(function* (at: number) {
      const bytes = Bytes.concat(yield* Stream.runCollect(store.get(newer!.key)))
      yield* store.delete(newer!.key)
      yield* store.put(newer!.key, Stream.succeed(flipBit(bytes, at)))
    }),
    expectRestorable: Effect.gen(function* () {
      const { header } = yield* Archive.export(store, { at: "latest", machines: [Chain] })
      expect(header.snapshot.lastIndex).toBeGreaterThanOrEqual(newer!.lastIndex)
    }).pipe(Effect.provide(layerDigest))
  }
})

it.effect("an intact backup is read once, and then the older one is deleted", () =>
  Effect.gen(function* () {
    const { backups, cluster, counts, newer, problem } = yield* start
    yield* cluster.advance("5 minutes")
    expect([yield* backups, counts.downloads, yield* problem]).toEqual([[newer], 1, null])
  })
)

it.effect("no backup is read while writes keep several of them inside the retention", () =>
  Effect.gen(function* () {
    const { backups, cluster, counts, older } = yield* start
    for (let value = 0; value < 6; value++) {
      yield* cluster.client(Chain).Add({ value })
      yield* cluster.advance("30 seconds")
    }
    expect(yield* backups).not.toContainEqual(older)
    expect(counts.downloads).toBe(0)
  })
)

it.effect.each([{ at: versionByte }, { at: lastByte }])(
  "a backup with a flipped bit in byte $at is replaced before the older one is deleted",
  ({ at }) =>
    Effect.gen(function* () {
      const { backups, cluster, damageNewer, expectRestorable, lines, newer, problem } = yield* start
      yield* damageNewer(at)
      yield* cluster.advance("5 minutes")
      yield* expectRestorable
      expect(yield* backups).toHaveLength(1)
      expect(lines.join()).toContain(`${newer.key} is damaged`)
      expect(yield* problem).toBeNull()
    })
)

it.effect("if a node restarts before it could replace a damaged backup, it does so afterwards", () =>
  Effect.gen(function* () {
    const { backups, cluster, damageNewer, expectRestorable, faults, older, problem } = yield* start
    yield* damageNewer(lastByte)
    faults.refusesBackups = true
    yield* cluster.advance("5 minutes")
    expect(yield* problem).toContain("cannot write a backup")
    expect(yield* backups).toEqual([older])
    yield* expectRestorable

    yield* cluster.kill("n1")
    faults.refusesBackups = false
    yield* cluster.start("n1")
    yield* cluster.awaitLeader({ within: "10 minutes" })
    yield* cluster.advance("5 minutes")
    expect(yield* backups).not.toContainEqual(older)
    expect(yield* problem).toBeNull()
    yield* expectRestorable
  })
)

it.effect(
  "while replacements are damaged too, the status says so, and the leader tries again after an hour",
  () =>
    Effect.gen(function* () {
      const { backups, cluster, counts, expectRestorable, faults, older, problem } = yield* start
      faults.damagesDownloads = true
      yield* cluster.advance("1 hour")
      expect(yield* problem).toContain("damaged backup")
      expect(yield* backups).toContainEqual(older)
      // The leader has read the backup and its first replacement.
      expect(counts.downloads).toBe(2)

      faults.damagesDownloads = false
      yield* cluster.advance("5 minutes")
      expect(yield* problem).toBeNull()
      expect(yield* backups).not.toContainEqual(older)
      yield* expectRestorable
    })
)
