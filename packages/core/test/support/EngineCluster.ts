/**
 * A cluster for the tests of `OnDiskRaft`, the API for users who bring their own _storage engine_: a database
 * that keeps the state on disk. Here each node's engine is a `ListEngine`, a fake that holds a list of
 * texts.
 *
 * The nodes are built from the public layers, as a user would do it. The network and the disks are in memory,
 * and time is virtual: it passes only while a test waits in `advance` or `drive`.
 */
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import * as TestClockMover from "@effect-raft/testing/internal/time/TestClockMover"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { ListEngine, toBytes, toText } from "../../../../tests/support/fixtures/ListEngine.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as OnDiskRaft from "../../src/OnDiskRaft.ts"
import { RaftStorage } from "../../src/RaftStorage.ts"
import * as RaftTransport from "../../src/RaftTransport.ts"

/** Lets virtual time pass. */
export const advance = (duration: Duration.Input) =>
  Effect.flatMap(TestClockMover.current, (time) => time.advance(duration))

const driveLimitMillis = 60_000

/** Runs `effect`, and advances the time until it has ended. Dies if that takes more than a virtual minute. */
export const drive = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const time = yield* TestClockMover.current
  const fiber = yield* Effect.forkChild(time.track(effect), { startImmediately: true })
  const hasEnded = yield* time.until(() => fiber.pollUnsafe() !== undefined, driveLimitMillis)
  return hasEnded ? yield* Fiber.join(fiber) : yield* Effect.die("it has not ended")
})

/**
 * Prepares a cluster of the nodes n1, n2 and so on, but starts none of them. If they are started together, n1
 * wins the first election.
 */
export const make = Effect.fnUntraced(function* (size: number = 3) {
  const nodeIds = Array.from({ length: size }, (_, at) => `n${at + 1}`)
  const members = Object.fromEntries(nodeIds.map((nodeId) => [nodeId, `memory:${nodeId}`]))
  // A few dozen commands are enough to make the nodes compact their logs.
  const config = { snapshotEveryEntries: 10, snapshotTrailingEntries: 2 }
  const time = yield* TestClockMover.current
  const disk = MemoryDisk.make()
  const logCapture = LogCapture.make()
  const ports = Context.add(
    yield* Layer.build(Layer.merge(RaftTransport.layerMemory, logCapture.layer)),
    RaftStorage,
    disk.storage
  )
  const engines = new Map(nodeIds.map((nodeId) => [nodeId, new ListEngine()]))
  /** The service and the Scope of each node's latest start. They remain here after a `kill`. */
  const latestRuns = new Map<string, { raft: OnDiskRaft.OnDiskRaft["Service"]; scope: Scope.Closeable }>()
  const ownerOf = (nodeId: string) => ({ clusterName: "effect-raft", groupId: "default", nodeId })
  const engine = (nodeId: string) => engines.get(nodeId)!
  const raft = (nodeId: string) => latestRuns.get(nodeId)!.raft

  const start = Effect.fnUntraced(function* (nodeId: string) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = Context.add(ports, OnDiskRaft.OnDiskStateMachine, engine(nodeId).machine)
    const built = yield* Layer.buildWithScope(OnDiskRaft.layer({ nodeId, members, config }), scope).pipe(
      Effect.provideContext(context),
      time.track,
      Effect.onError(() => Scope.close(scope, Exit.void))
    )
    latestRuns.set(nodeId, { raft: Context.get(built, OnDiskRaft.OnDiskRaft), scope })
  })
  const propose = (nodeId: string, text: string) =>
    Effect.map(
      Effect.suspend(() => raft(nodeId).propose(toBytes(text))),
      toText
    )
  const textsOf = (nodeId: string) => Effect.sync(() => engine(nodeId).current.texts)

  return {
    /** The disk with the Raft logs of all nodes. The engines keep their data elsewhere. */
    disk,
    /** The messages that the nodes have logged. The array grows. */
    logs: logCapture.lines,
    /** The option `members` of every node. */
    members,
    /**
     * The transport, the storage and the logger that the nodes share, for a test that builds a layer itself.
     */
    ports,
    /**
     * The key under which `disk` holds a node's data. It has the default names of the cluster and the group.
     */
    ownerOf,
    /** A node's storage engine, which outlives the node's restarts. */
    engine,
    /** The `OnDiskRaft` service of a node's latest start. */
    raft,
    /** Starts or restarts a node. It runs until it is killed or the caller's Scope closes. */
    start,
    startAll: Effect.forEach(nodeIds, start),
    /** Stops a node like a crash. That is how a node reacts when its Scope closes with a defect. */
    kill: (nodeId: string) =>
      Effect.suspend(() => Scope.close(latestRuns.get(nodeId)!.scope, Exit.die("killed"))),
    /**
     * Proposes a text, and returns the engine's reply. It does not advance the time, so pass it to `drive`.
     */
    propose,
    /** Proposes the texts "0", "1" and so on, one after the other, and advances the time meanwhile. */
    write: (nodeId: string, count: number) =>
      drive(Effect.forEach(Array.from({ length: count }), (_, at) => propose(nodeId, String(at)))),
    /** The texts that a node's engine holds right now, which may be out of date. */
    textsOf,
    /** Reads a node's texts linearizably, and advances the time meanwhile. */
    read: (nodeId: string) => drive(Effect.suspend(() => raft(nodeId).read(textsOf(nodeId))))
  }
})
