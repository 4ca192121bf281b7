/**
 * An old cluster works like a new one. The nodes run on virtual time, with the real formats of files and
 * messages, because that is where a large number would lose its high bits.
 */
import * as Backup from "@effect-raft/core/Backup"
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import * as ClientTransport from "@effect-raft/core/RaftClientTransport"
import * as RaftMessage from "@effect-raft/core/RaftMessage"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Autopilot from "@effect-raft/node/Autopilot"
import * as FileStore from "@effect-raft/storage-file/internal/FileStore"
import * as Restore from "@effect-raft/storage-file/internal/admin/Restore"
import * as MemoryFiles from "@effect-raft/storage-file/internal/testing/MemoryLogFileSystem"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"

const [dayMillis, value] = [86_400_000, new Uint8Array(1)]
const voters = ["n1", "n2", "n3"]
const members = Object.fromEntries(voters.map((id) => [id, id]))
const group = { clusterName: ClusterName.make("old"), groupId: GroupId.make("default") }
const storeOptions = { directory: "/store", segmentBytes: 16 * 1024 }

/** The transport in memory, but each message is encoded and decoded on its way. */
const layerEncodingTransport = Layer.effect(
  RaftTransport.RaftTransport,
  RaftTransport.RaftTransport.useSync(({ open }) => ({
    open: (options: RaftTransport.EndpointOptions) =>
      Effect.map(open(options), (endpoint) => ({
        ...endpoint,
        send: (to: NodeId, message: RaftMessage.RaftMessage) => {
          const decoded = RaftMessage.decode(RaftMessage.encode(message))
          if (decoded instanceof Error) throw decoded
          return endpoint.send(to, decoded)
        }
      }))
  }))
).pipe(Layer.provide(RaftTransport.layerMemory))

const network = Layer.merge(layerEncodingTransport, ClientTransport.layerMemory)

/** Runs `body` on virtual time. `skip` moves all clocks ahead without running anything. */
const runFrom = <E>(
  startMillis: number,
  body: (
    skip: (millis: number) => void
  ) => Effect.Effect<void, E, Scope.Scope | Layer.Success<typeof network>>
) => {
  const skip = (millis: number) => void (execution.nowMillis += millis)
  const execution = VirtualRuntime.start(
    Effect.sleep(startMillis).pipe(
      Effect.andThen(() => body(skip)),
      Effect.scoped,
      Effect.provide([network, Logger.layer([])]),
      Random.withSeed("old")
    ),
    { seed: "old" }
  )
  while (execution.exit === undefined && execution.step());
  return execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis))
}

const until = Effect.fnUntraced(function* <E>(what: string, holds: Effect.Effect<boolean, E>) {
  for (let waitedMillis = 0; !(yield* holds); waitedMillis += 10) {
    assert.isBelow(waitedMillis, 30_000, `waiting until ${what}`)
    yield* Effect.sleep(10)
  }
})

/** Three nodes of the key-value store with an autopilot, and a remote client that watches what it writes. */
const makeCluster = Effect.fnUntraced(function* (disks: Map<string, MemoryFiles.MemoryLogFileSystem>) {
  const testScope = yield* Effect.scope
  const services = yield* Effect.context<Layer.Success<typeof network>>()
  const running = new Map<string, { scope: Scope.Closeable; node: RaftNode["Service"] }>()
  const node = (id: string) => running.get(id)!.node

  const start = Effect.fnUntraced(function* (nodeId: string) {
    if (!disks.has(nodeId)) disks.set(nodeId, MemoryFiles.make())
    const place = voters.includes(nodeId) ? { members } : { join: true, address: nodeId }
    const layer = Autopilot.layer(RaftNode, {}).pipe(
      Layer.provideMerge(KvMachine.layer({ ...group, ...place, nodeId })),
      Layer.provide([FileStore.layer(storeOptions), ClientTransport.layerMemoryServer({ listen: nodeId })]),
      Layer.provide(disks.get(nodeId)!.layer),
      Layer.fresh
    )
    const scope = yield* Scope.fork(testScope)
    running.set(nodeId, { scope, node: Context.get(yield* Layer.buildWithScope(layer, scope), RaftNode) })
  }, Effect.provideContext(services))

  const stop = (id: string) =>
    Effect.suspend(() => {
      const { scope } = running.get(id)!
      running.delete(id)
      return Scope.close(scope, Exit.void)
    })

  const startVoters = Effect.forEach(voters, (id) => start(id), { concurrency: "unbounded", discard: true })
  const untilHealthy = (id: string) =>
    until(
      `${id} is healthy`,
      Effect.map(node(id).status, ({ health }) => health.state === "Healthy")
    )
  const findLeader = Effect.suspend(() =>
    Effect.findFirst(Array.from(running.keys()), (id) =>
      Effect.map(node(id).status, ({ role }) => role === "Leader")
    )
  )
  const leader = Effect.andThen(
    until("a node leads", Effect.map(findLeader, Option.isSome)),
    Effect.map(findLeader, Option.getOrThrow)
  )

  yield* startVoters
  yield* leader
  const client = Layer.provide(Kv.layer, StateMachine.layerClient(KvMachine, { ...group, endpoints: voters }))
  const kv = Context.get(yield* Layer.build(client), Kv)
  const [written, watched]: [Array<number>, Array<number>] = [[], []]
  yield* kv.watch("key", { after: yield* kv.put("start", value) }).pipe(
    Stream.runForEach(({ changes, revision }) =>
      Effect.sync(() => changes.forEach(() => watched.push(revision)))
    ),
    Effect.forkScoped
  )
  const write = Effect.map(kv.put("key", value), (revision) => void written.push(revision))

  const events = {
    "a write": () => Effect.void,
    "a transfer of the leadership": (leader: string) => Effect.asVoid(node(leader).transferLeadership()),
    "a restart of the leader": (leader: string) => Effect.all([stop(leader), write, start(leader)]),
    "a restart of a follower": Effect.fnUntraced(function* (leader: string) {
      const follower = voters.find((id) => id !== leader)!
      yield* Effect.all([stop(follower), start(follower)])
      yield* untilHealthy(follower)
    }),
    "a restart of all nodes": () => Effect.andThen(Effect.forEach(voters, stop), startVoters),
    "a new voter": Effect.fnUntraced(function* (leader: string) {
      yield* start("n4")
      yield* node(leader).changeMembership({
        _tag: "AddLearner",
        nodeId: "n4",
        address: "n4",
        autoPromote: true
      })
      yield* untilHealthy("n4")
      yield* stop("n4")
    }),
    "the return of that voter": () => Effect.andThen(start("n4"), () => untilHealthy("n4")),
    "the loss of its disk": Effect.fnUntraced(function* () {
      yield* stop("n4")
      disks.delete("n4")
      yield* start("n4")
      yield* untilHealthy("n4")
    }),
    "its removal": (leader: string) =>
      Effect.andThen(node(leader).changeMembership({ _tag: "Remove", nodeId: "n4" }), stop("n4"))
  }

  /** Runs each routine event after `before`. A write must follow promptly, and the watch must see it once. */
  const checkRoutine = Effect.fnUntraced(function* (before: Effect.Effect<void>) {
    for (const [name, event] of Object.entries(events)) {
      yield* before
      const beganMillis = yield* Clock.currentTimeMillis
      yield* event(yield* leader)
      yield* write
      assert.isBelow((yield* Clock.currentTimeMillis) - beganMillis, 5000, name)
      assert.strictEqual((yield* node(yield* leader).status).health.logAheadSeconds, 0, name)
      yield* until(
        `the watch has caught up after ${name}`,
        Effect.sync(() => watched.length >= written.length)
      )
      assert.deepEqual(watched, written, name)
    }
  })

  return { checkRoutine, kv, leader, node, write, written }
})

it.effect("routine events and leases work after 400 idle days each, before and after January 2038", () =>
  runFrom(
    Date.UTC(2033, 0),
    Effect.fnUntraced(function* (skip) {
      const { checkRoutine, kv } = yield* makeCluster(new Map())
      // The nodes run between the leaps, so that they don't just see one long pause.
      const idle = Effect.replicateEffect(
        Effect.suspend(() => (skip(20 * dayMillis), Effect.sleep(500))),
        20,
        { discard: true }
      )
      yield* checkRoutine(idle)

      yield* kv.put("leased", value, { lease: yield* kv.leases.grant("600 days") })
      yield* idle
      assert.isTrue(Option.isSome(yield* kv.get("leased")), "the lease has ended early")
      yield* idle
      assert.isTrue(Option.isNone(yield* kv.get("leased")), "the lease has not ended")
    })
  )
)

it.effect.each([31, 32])("no write is lost or repeated when indexes and terms cross 2^%i", (bits) =>
  Effect.gen(function* () {
    const limit = 2 ** bits
    const { contents, header } = yield* RaftNode.use(({ backup }) => backup).pipe(
      Effect.flatMap(({ bytes }) => Stream.runCollect(bytes)),
      Effect.flatMap((chunks) => Backup.open(Stream.fromArray(chunks))),
      Effect.provide(KvMachine.layerMemory)
    )
    const chunks = yield* Stream.runCollect(contents)
    const meta = {
      ...header.snapshot,
      // An import continues a billion indexes after its backup.
      lastIndex: LogIndex.make(limit - 50 - 1e9),
      lastTerm: Term.make(limit - 4),
      membership: Membership.ofVoters(members)
    }
    yield* runFrom(
      Date.UTC(2027, 0),
      Effect.fnUntraced(function* () {
        const disks = new Map(voters.map((id) => [id, MemoryFiles.make()]))
        for (const [id, disk] of disks) {
          const owner = { ...group, nodeId: NodeId.make(id) }
          const restore = { ...storeOptions, contents: Stream.fromArray(chunks), isImport: true, meta, owner }
          yield* Effect.provide(Restore.restore(restore), disk.layer)
        }
        const { checkRoutine, kv, leader, node, write, written } = yield* makeCluster(disks)
        const term = Effect.flatMap(leader, (id) => Effect.map(node(id).status, ({ term }) => term))
        assert.isBelow(yield* term, limit)
        yield* Effect.replicateEffect(write, 100, { concurrency: 10 })
        assert.isBelow(written[0]!, limit)
        assert.isAbove(written.at(-1)!, limit)

        yield* checkRoutine(Effect.sleep(500))
        assert.isAbove(yield* term, limit)
        assert.strictEqual(Option.getOrThrow(yield* kv.get("key")).version, written.length)
      })
    )
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))
)
