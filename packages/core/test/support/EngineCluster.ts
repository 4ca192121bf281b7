/** Nodes of `OnDiskRaft` that are composed from the public layers, as a user would do it, on virtual time. */
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import * as TestClockMover from "@effect-raft/testing/internal/time/TestClockMover"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Scope from "effect/Scope"
import { ListEngine, toBytes, toText } from "../../../../tests/support/fixtures/ListEngine.ts"
import * as OnDiskRaft from "../../src/OnDiskRaft.ts"
import { RaftStorage } from "../../src/RaftStorage.ts"
import * as RaftTransport from "../../src/RaftTransport.ts"

export const advance = (duration: Duration.Input) =>
  Effect.flatMap(TestClockMover.current, (time) => time.advance(duration))

/** Moves the clock until `effect` has ended. */
export const drive = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const time = yield* TestClockMover.current
  const fiber = yield* Effect.forkChild(time.track(effect), { startImmediately: true })
  const hasEnded = yield* time.until(() => fiber.pollUnsafe() !== undefined, 60_000)
  return hasEnded ? yield* Fiber.join(fiber) : yield* Effect.die("it has not ended")
})

/** Starts no node. n1 wins the first election. */
export const make = Effect.fnUntraced(function* (size: number = 3) {
  const nodeIds = Array.from({ length: size }, (_, at) => `n${at + 1}`)
  const members = Object.fromEntries(nodeIds.map((nodeId) => [nodeId, `memory:${nodeId}`]))
  const config = { snapshotEveryEntries: 10, snapshotTrailingEntries: 2 }
  const time = yield* TestClockMover.current
  const disk = MemoryDisk.make()
  const logs: Array<string> = []
  const logger = Logger.layer([Logger.make(({ message }) => void logs.push(String(message)))])
  const ports = Context.add(
    yield* Layer.build(Layer.merge(RaftTransport.layerMemory, logger)),
    RaftStorage,
    disk.storage
  )
  const engines = new Map(nodeIds.map((nodeId) => [nodeId, new ListEngine()]))
  const running = new Map<string, { raft: OnDiskRaft.OnDiskRaft["Service"]; scope: Scope.Closeable }>()
  const ownerOf = (nodeId: string) => ({ clusterName: "effect-raft", groupId: "default", nodeId })
  const engine = (nodeId: string) => engines.get(nodeId)!
  const raft = (nodeId: string) => running.get(nodeId)!.raft

  const start = Effect.fnUntraced(function* (nodeId: string) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = Context.add(ports, OnDiskRaft.OnDiskStateMachine, engine(nodeId).machine)
    const built = yield* Layer.buildWithScope(OnDiskRaft.layer({ nodeId, members, config }), scope).pipe(
      Effect.provideContext(context),
      time.track,
      Effect.onError(() => Scope.close(scope, Exit.void))
    )
    running.set(nodeId, { raft: Context.get(built, OnDiskRaft.OnDiskRaft), scope })
  })
  const propose = (nodeId: string, text: string) =>
    Effect.map(
      Effect.suspend(() => raft(nodeId).propose(toBytes(text))),
      toText
    )
  const textsOf = (nodeId: string) => Effect.sync(() => engine(nodeId).current.texts)

  return {
    disk,
    logs,
    members,
    ports,
    ownerOf,
    engine,
    raft,
    start,
    startAll: Effect.forEach(nodeIds, start),
    /** A Scope that closes with a defect stops its node like a crash. */
    kill: (nodeId: string) =>
      Effect.suspend(() => Scope.close(running.get(nodeId)!.scope, Exit.die("killed"))),
    propose,
    /** Proposes the texts "0", "1" and so on. */
    write: (nodeId: string, count: number) =>
      drive(Effect.forEach(Array.from({ length: count }), (_, at) => propose(nodeId, String(at)))),
    textsOf,
    read: (nodeId: string) => drive(Effect.suspend(() => raft(nodeId).read(textsOf(nodeId))))
  }
})
