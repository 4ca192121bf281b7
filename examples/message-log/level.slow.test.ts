/** The partition on a real LevelDB. The nodes run in this process, on virtual time. */
import { randomBytes } from "node:crypto"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { OnDiskRaft, RaftStorage, RaftTransport } from "@effect-raft/core"
import { OnDiskStateMachineContract, RaftTest } from "@effect-raft/testing"
import { afterAll, assert, it } from "@effect/vitest"
import { Context, Effect, Layer, Stream } from "effect"
import { TestClock } from "effect/testing"
import { Database, layerLevel } from "./Database.ts"
import * as Log from "./Log.ts"
import * as Partition from "./Partition.ts"

const root = mkdtempSync(join(tmpdir(), "message-log-"))
afterAll(() => rmSync(root, { recursive: true }))

/** The state machine, on a LevelDB in this subdirectory of `root`. */
const engineIn = (...path: Array<string>) =>
  Layer.provideMerge(Partition.layer, layerLevel(join(root, ...path)))
const message = (sequence: number) => ({ producer: "ann", sequence, body: `message ${sequence}` })

// The test kit's contract suite. The commands include a duplicate and an invalid one, so they store three
// messages. `keys` are the rows that they write, which the suite compares.
const commands = [message(1), message(1), "not a message", message(2), message(3)].map(Partition.toBytes)
const keys = ["next", "producer/ann", ...[0, 1, 2].map(Partition.keyOf)]
const contract = OnDiskStateMachineContract.cases({
  open: (directory) => engineIn(directory),
  commands,
  observe: Database.use((db) => Effect.forEach(keys, (key) => db.get(key)))
})
for (const { name, run } of contract) it.effect(name, () => run)

it.effect("the reported size is close to that of an export, although LevelDB compresses the messages", () =>
  Effect.gen(function* () {
    const machine = yield* OnDiskRaft.OnDiskStateMachine
    // Write 32 MiB, because LevelDB does not count the last few megabytes, which are still in its memory.
    for (let sequence = 1; sequence <= 32; sequence++) {
      // Half of each body is random digits and half is spaces, so it compresses to about half, as text does.
      const digits = randomBytes(256 * 1024).toString("hex")
      const command = Partition.toBytes({ ...message(sequence), body: digits.padEnd(1024 * 1024) })
      yield* machine.apply([command], "position", [{ index: sequence, timestampMillis: 0 }])
    }
    const exported = Buffer.concat(yield* Stream.runCollect(yield* machine.export))
    const reportedBytes = yield* machine.sizeBytes!
    assert.closeTo(reportedBytes / exported.byteLength, 1, 0.4)
  }).pipe(Effect.scoped, Effect.provide(engineIn("size")))
)

/**
 * Three nodes that compact their logs after every four entries, so a node that was down soon needs a copy.
 */
const makeCluster = Effect.fnUntraced(function* (directory: string) {
  const engine = Layer.unwrap(RaftTest.Disk.useSync(({ name }) => engineIn(directory, name)))
  const config = { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }
  const cluster = yield* RaftTest.makeOnDisk(engine, Log.layer, { config })
  return { cluster, logAt: (nodeId: string) => Context.get(cluster.app(nodeId), Log.Log) }
})

it.effect("a node that was down for long gets a copy, and then recognizes a duplicate too", () =>
  Effect.gen(function* () {
    const { cluster, logAt } = yield* makeCluster("behind")
    yield* cluster.kill("n3")
    yield* cluster.awaitLeader()
    // Bob's only message is soon compacted out of the log, so n3 can learn of it only from the copy.
    const fromBob = { producer: "bob", sequence: 1, body: "hello" }
    yield* cluster.drive(logAt("n1").publish(fromBob))
    for (let sequence = 1; sequence <= 20; sequence++)
      yield* cluster.drive(logAt("n1").publish(message(sequence)))
    yield* cluster.start("n3")
    yield* cluster.advance("2 seconds")
    assert.include(cluster.trace().join("\n"), ">> n3 InstallSnapshot", "the leader sends n3 a copy")

    // Both duplicates get their original offsets, and n3 stores neither of them again.
    assert.strictEqual(yield* cluster.drive(logAt("n3").publish(fromBob)), 0)
    assert.strictEqual(yield* cluster.drive(logAt("n3").publish(message(20))), 20)
    assert.deepStrictEqual(yield* cluster.drive(logAt("n3").consume(19)), ["message 19", "message 20"])
  })
)

it.effect("a new cluster begins with the export of an old one", () =>
  Effect.gen(function* () {
    const { cluster, logAt } = yield* makeCluster("old")
    yield* cluster.drive(logAt("n1").publish(message(1)))
    const copy = yield* cluster.drive(Stream.runCollect(cluster.node("n2").export))

    // Seed the storage of a new one-node cluster with the copy, and then start its node.
    const options = { nodeId: "m1", members: { m1: "memory:m1" } }
    const seed = OnDiskRaft.seed(options, Stream.fromIterable(copy))
    const node = Layer.unwrap(Effect.as(seed, OnDiskRaft.layer(options)))
    const seeded = Log.layer.pipe(
      Layer.provide(node),
      Layer.provide([engineIn("new"), RaftStorage.layerMemory, RaftTransport.layerMemory])
    )
    const bodies = Log.Log.use(({ consume }) => consume(0)).pipe(Effect.provide(seeded))
    assert.deepStrictEqual(yield* TestClock.withLive(bodies), ["message 1"])
  })
)
