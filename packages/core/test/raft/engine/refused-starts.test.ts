/**
 * Tests the starts that `OnDiskRaft` refuses, because the database in the user's storage _engine_ does not
 * fit the node's directory, or because the engine or the directory belongs to something else. With each batch
 * of commands, the engine stores a _position_, the string "<id of the node's directory>:<log index>", which
 * the node checks when it starts.
 *
 * The nodes are real, and run on virtual time, with their network and disks in memory (see
 * `EngineCluster.ts`). n1 leads at first. The nodes compact their logs every ten entries, and time passes
 * only in `advance`, `drive`, `write` and `read`.
 *
 * Each node's engine is a fake whose database, `current`, is a list of texts and a position. `write(node,
 * count)` proposes the texts "0", "1" and so on.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { empty, toBytes } from "../../../../../tests/support/fixtures/ListEngine.ts"
import * as OnDiskRaft from "../../../src/OnDiskRaft.ts"
import * as Raft from "../../../src/Raft.ts"
import * as EngineCluster from "../../support/EngineCluster.ts"

const { advance, drive } = EngineCluster

/** A cluster whose nodes have been started. By default it has three. */
const started = ({ nodes = 3 } = {}) => Effect.tap(EngineCluster.make(nodes), (cluster) => cluster.startAll)

type Cluster = Effect.Success<ReturnType<typeof started>>

describe("a node does not start, and changes nothing, if its database", () => {
  /** A cluster in which n3 has compacted its log, and has then been stopped. */
  const withN3Stopped = Effect.gen(function* () {
    const cluster = yield* started()
    yield* cluster.write("n1", 25)
    yield* advance(200)
    yield* cluster.kill("n3")
    return cluster
  })

  /**
   * Starts n3, and expects a refusal that changes neither its directory nor its database. The message must
   * match `expected`, and say when it is safe to rebuild the node.
   */
  const expectStartRefused = (cluster: Cluster, expected: RegExp) =>
    Effect.gen(function* () {
      const storedData = Effect.map(cluster.disk.durable(cluster.ownerOf("n3")), (directory) => ({
        directory,
        database: cluster.engine("n3").current
      }))
      const before = yield* storedData

      const error = yield* Effect.flip(cluster.start("n3"))
      assert.strictEqual(error._tag, "InvalidOptions")
      assert.match(error.message, expected)
      assert.match(
        error.message,
        /Only if the other nodes have a leader[^.]*move both.*no leader, leave both in place/
      )
      assert.deepStrictEqual(yield* storedData, before)
    })

  /** Changes the position in the database of n3, and keeps its texts. */
  const changePosition = (cluster: Cluster, change: (position: string) => string | undefined): void => {
    const engine = cluster.engine("n3")
    engine.current = { ...engine.current, position: change(engine.current.position!) }
  }

  it.effect("is missing", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      cluster.engine("n3").current = empty
      yield* expectStartRefused(cluster, /is empty, but it had applied the log/)
    })
  )

  it.effect("is older than what it had flushed", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      changePosition(cluster, (position) => position.replace(/:\d+/, ":3"))
      yield* expectStartRefused(cluster, /too old: it is at index 3/)
    })
  )

  it.effect("is ahead of its log", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      // Another digit multiplies the index by ten.
      changePosition(cluster, (position) => `${position}0`)
      yield* expectStartRefused(cluster, /ahead of its log/)
    })
  )

  it.effect("is another node's", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      cluster.engine("n3").current = cluster.engine("n2").current
      yield* expectStartRefused(cluster, /belongs to a different log/)
    })
  )

  it.effect("was kept when the node's directory was emptied", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      yield* cluster.disk.wipe(cluster.ownerOf("n3"))
      yield* expectStartRefused(cluster, /before its directory was emptied/)
    })
  )

  it.effect("has data without a position", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      changePosition(cluster, () => undefined)
      yield* expectStartRefused(cluster, /OnDiskRaft.seed/)
    })
  )

  it.effect("returns a position that the node has never given it", () =>
    Effect.gen(function* () {
      const cluster = yield* withN3Stopped
      // This is a bare index, without the id of a directory.
      changePosition(cluster, () => "26")
      yield* expectStartRefused(cluster, /position is 26/)
    })
  )
})

describe("an engine or a directory that belongs to something else", () => {
  it.effect("a second group is refused on an engine that is in use, and the first keeps running", () =>
    Effect.gen(function* () {
      const { engine, members, ports, read, write } = yield* started({ nodes: 1 })
      const startSecondGroup = Layer.build(
        OnDiskRaft.layer({ nodeId: "n1", members, groupId: "second" })
      ).pipe(
        Effect.provideService(OnDiskRaft.OnDiskStateMachine, engine("n1").machine),
        Effect.provideContext(ports),
        Effect.scoped
      )
      // Try twice, because the first refusal must not mark the engine as free. The message recommends
      // `Layer.fresh`.
      for (const { message } of yield* Effect.replicateEffect(Effect.flip(startSecondGroup), 2))
        assert.include(message, "Layer.fresh")

      yield* write("n1", 1)
      assert.deepStrictEqual(yield* read("n1"), ["0"])
    })
  )

  it.effect("Raft.layer refuses to start on a directory of OnDiskRaft, whose snapshot holds no data", () =>
    Effect.gen(function* () {
      const { kill, members, ports, write } = yield* started({ nodes: 1 })
      // These are enough commands for a snapshot.
      yield* write("n1", 15)
      yield* advance(100)
      yield* kill("n1")
      const error = yield* Effect.flip(
        Effect.provideContext(Layer.build(Raft.layer({ nodeId: "n1", members })), ports)
      )
      assert.include(error.message, "start OnDiskRaft.layer on it")
    })
  )

  it.effect(
    "OnDiskRaft refuses to start on a directory with a snapshot of Raft.layer, and does not install it",
    () =>
      Effect.gen(function* () {
        const { engine, members, ports, start } = yield* EngineCluster.make(1)
        // Run a service on `Raft.layer` that takes a snapshot at its first entry, and then stops.
        const snapshotFirstEntry = Effect.gen(function* () {
          const raft = yield* Raft.Raft
          const { index } = yield* drive(Queue.take(raft.applyCh))
          yield* raft.snapshot(index, toBytes("state"))
          yield* advance(100)
        })
        yield* snapshotFirstEntry.pipe(
          Effect.provide(Raft.layer({ nodeId: "n1", members })),
          Effect.provideContext(ports)
        )

        assert.include((yield* Effect.flip(start("n1"))).message, "snapshot from a service on Raft.layer")
        assert.isEmpty(engine("n1").calls)
      })
  )
})
