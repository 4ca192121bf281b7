import { OnDiskRaft } from "@effect-raft/core"
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { Linearizability, OnDiskStateMachineContract, RaftTest } from "@effect-raft/testing"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { assert, it } from "@effect/vitest"
import { Context, Effect, FileSystem, Layer, Stream } from "effect"

const encode = (value: string | number) => new TextEncoder().encode(String(value))
const decode = (bytes: Uint8Array | undefined) => bytes && new TextDecoder().decode(bytes)

/** Hands out the numbers 1, 2, 3 and so on. */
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
        yield* disk.write(
          Object.entries({ count: encode(count + commands.length), position: encode(position) })
        )
        return commands.map((_, at) => encode(count + at + 1))
      }),
      flush: disk.flush,
      export: Effect.map(readCount, (count) => Stream.make(encode(count))),
      install: (bytes) =>
        Effect.flatMap(Stream.mkString(Stream.decodeText(bytes)), (count) =>
          disk.write([["count", encode(count)]])
        )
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

const workload: RaftTest.ServiceWorkload<number, "take", number> = {
  model: {
    initial: 0,
    key: String,
    step: (count, _, output) =>
      output === Linearizability.Unknown || output === count + 1 ? count + 1 : undefined
  },
  next: () => "take",
  makeClerk: ({ addresses }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let requests = 0
      return () => connect(Tickets, addresses[requests++ % addresses.length]!).take()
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
    const running = new Set<string>()
    const task = OnDiskRaft.OnDiskRaft.use(({ nodeId }) =>
      Effect.sync(() => running.add(nodeId)).pipe(
        Effect.andThen(Effect.never),
        Effect.ensuring(Effect.sync(() => running.delete(nodeId)))
      )
    )
    const cluster = yield* RaftTest.makeOnDisk(
      engine,
      Layer.effectDiscard(Effect.forkScoped(whileLeader(task)))
    )
    const first = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    assert.deepStrictEqual([...running], [first])
    const second = yield* cluster.drive(cluster.node(first).transferLeadership())
    yield* cluster.advance("1 second")
    assert.deepStrictEqual([...running], [second])
  })
)

const backUp = Effect.fnUntraced(function* (path: string) {
  const [raft, fs] = [yield* OnDiskRaft.OnDiskRaft, yield* FileSystem.FileSystem]
  yield* Stream.run(raft.export, fs.sink(`${path}.part`))
  yield* Effect.scoped(Effect.flatMap(fs.open(`${path}.part`, { flag: "r+" }), (file) => file.sync))
  yield* fs.rename(`${path}.part`, path)
})

it.effect("a backup that fails leaves the previous copy as it is", () =>
  Effect.gen(function* () {
    const [cluster, fs] = [yield* RaftTest.makeOnDisk(engine, service), yield* FileSystem.FileSystem]
    const path = `${yield* fs.makeTempDirectoryScoped()}/orders.copy`
    const run = cluster.drive(
      RaftTest.holdClock(Effect.provideService(backUp(path), OnDiskRaft.OnDiskRaft, cluster.node("n1")))
    )
    yield* run
    yield* cluster.isolate("n1")
    assert.strictEqual((yield* Effect.flip(run))._tag, "RaftError")
    assert.strictEqual(yield* fs.readFileString(path), "0")
  }).pipe(Effect.provide(NodeFileSystem.layer))
)
