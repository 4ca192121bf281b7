/**
 * The examples of the guides to writing, testing and operating your own storage engine: a ticket dispenser
 * with a storage engine of its own, its tests, a task that runs only on the leader, and a backup.
 */
import { OnDiskRaft } from "@effect-raft/core"
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { Linearizability, OnDiskStateMachineContract, RaftTest } from "@effect-raft/testing"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { assert, it } from "@effect/vitest"
import { Context, Effect, FileSystem, Layer, Stream } from "effect"

const encode = (value: string | number) => new TextEncoder().encode(String(value))
const decode = (bytes: Uint8Array | undefined) => bytes && new TextDecoder().decode(bytes)

/** Answers each command with the next number: 1, 2, 3 and so on. */
const engine = Layer.effect(
  OnDiskStateMachine,
  Effect.gen(function* () {
    const disk = yield* RaftTest.Disk
    const readCount = Effect.map(disk.get("count"), (bytes) => Number(decode(bytes) ?? 0))
    return {
      position: Effect.map(disk.get("position"), decode),
      isEmpty: Effect.map(readCount, (count) => count === 0),
      apply: Effect.fnUntraced(function* (commands, position) {
        const count = yield* readCount
        // One atomic write, so that a crash can't separate the count from its position.
        yield* disk.write([
          ["count", encode(count + commands.length)],
          ["position", encode(position)]
        ])
        return commands.map((_, index) => encode(count + index + 1))
      }),
      flush: disk.flush,
      export: Effect.map(readCount, (count) => Stream.make(encode(count))),
      install: Effect.fnUntraced(function* (bytes) {
        const count = yield* Stream.mkString(Stream.decodeText(bytes))
        yield* disk.write([["count", encode(count)]])
      })
    }
  })
)

class Tickets extends Context.Service<Tickets, { readonly take: () => Effect.Effect<number, Error> }>()(
  "app/Tickets"
) {}

const service = Layer.effect(
  Tickets,
  OnDiskRaft.OnDiskRaft.useSync((raft) => ({
    take: () => Effect.map(raft.propose(encode("take")), (result) => Number(decode(result)))
  }))
)

const commands = Array.from({ length: 4 }, () => encode("take"))

for (const { name, run } of OnDiskStateMachineContract.cases({ open: () => engine, commands })) {
  it.effect(name, () => run)
}

it.effect("no number is handed out twice after a power failure on all nodes", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.makeOnDisk(engine, service)
    const tickets = cluster.client("ann").connect(Tickets, "n1")
    assert.strictEqual(yield* cluster.drive(tickets.take()), 1)

    for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
    for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
    assert.strictEqual(yield* cluster.drive(tickets.take()), 2)
  })
)

// The model's state is the last number that was handed out, and the only operation is "take".
const workload: RaftTest.ServiceWorkload<number, "take", number> = {
  model: {
    initial: 0,
    key: String,
    step: (count, _input, output) => {
      const isPossible = output === Linearizability.Unknown || output === count + 1
      return isPossible ? count + 1 : undefined
    }
  },
  next: () => "take",
  // A clerk makes the calls of one client. This one asks the nodes in turn.
  makeClerk: ({ addresses }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let requests = 0
      return () => {
        const address = addresses[requests % addresses.length]!
        requests++
        return connect(Tickets, address).take()
      }
    })
}

it.effect("the tickets are in order under random faults", () =>
  Effect.gen(function* () {
    const { counters } = yield* RaftTest.simulateOnDisk(engine, service, workload, { runs: 2, clients: 2 })
    assert.isAbove(counters.crashesInApply + counters.crashesInFlush, 0)
  })
)

const whileLeader = <E, R>(task: Effect.Effect<void, E, R>) =>
  OnDiskRaft.OnDiskRaft.use((raft) =>
    raft.statusChanges.pipe(
      Stream.map(({ role }) => role === "Leader"),
      Stream.changes,
      Stream.switchMap((isLeader) => (isLeader ? Stream.fromEffect(task) : Stream.empty)),
      Stream.runDrain
    )
  )

it.effect("a task runs only on the leader, and moves with the leadership", () =>
  Effect.gen(function* () {
    // The ids of the nodes on which the task is running.
    const running = new Set<string>()
    const task = OnDiskRaft.OnDiskRaft.use(({ nodeId }) =>
      Effect.sync(() => running.add(nodeId)).pipe(
        Effect.andThen(Effect.never),
        Effect.ensuring(Effect.sync(() => running.delete(nodeId)))
      )
    )
    const taskLayer = Layer.effectDiscard(Effect.forkScoped(whileLeader(task)))
    const cluster = yield* RaftTest.makeOnDisk(engine, taskLayer)

    const firstLeader = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    assert.deepStrictEqual([...running], [firstLeader])

    const secondLeader = yield* cluster.drive(cluster.node(firstLeader).transferLeadership())
    yield* cluster.advance("1 second")
    assert.deepStrictEqual([...running], [secondLeader])
  })
)

const backUp = Effect.fnUntraced(function* (path: string) {
  const raft = yield* OnDiskRaft.OnDiskRaft
  const fs = yield* FileSystem.FileSystem
  const temporaryPath = `${path}.part`
  yield* Stream.run(raft.export, fs.sink(temporaryPath))
  yield* fs.open(temporaryPath, { flag: "r+" }).pipe(
    Effect.flatMap((file) => file.sync),
    Effect.scoped
  )
  yield* fs.rename(temporaryPath, path)
})

it.effect("a backup that fails leaves the previous copy as it is", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.makeOnDisk(engine, service)
    const fs = yield* FileSystem.FileSystem
    const directory = yield* fs.makeTempDirectoryScoped()
    const path = `${directory}/orders.copy`
    const backUpN1 = backUp(path).pipe(
      Effect.provideService(OnDiskRaft.OnDiskRaft, cluster.node("n1")),
      RaftTest.holdClock // because the backup writes real files
    )
    yield* cluster.drive(backUpN1)

    // A node that is cut off from the others can't export.
    yield* cluster.isolate("n1")
    const error = yield* Effect.flip(cluster.drive(backUpN1))
    assert.strictEqual(error._tag, "RaftError")
    // The first copy holds the count, which is 0 because nobody has taken a ticket.
    assert.strictEqual(yield* fs.readFileString(path), "0")
  }).pipe(Effect.provide(NodeFileSystem.layer))
)
