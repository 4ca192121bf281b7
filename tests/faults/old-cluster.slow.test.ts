/**
 * Tests that a cluster still works when it is old: after years have passed, and when its log indexes and
 * terms no longer fit into 32 bits.
 *
 * The nodes run on virtual time, with disks and a network in memory. But they use the real formats of files
 * and messages, because that is where a large number would lose its high bits. Each test puts the cluster
 * through the _routine events_ of its life, such as restarts and changes of members.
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

const dayMillis = 86_400_000
/** The value of every write. */
const value = new Uint8Array(1)
const voters = ["n1", "n2", "n3"]
const members = Object.fromEntries(voters.map((id) => [id, id]))
const group = { clusterName: ClusterName.make("old"), groupId: GroupId.make("default") }
const storeOptions = { directory: "/store", segmentBytes: 16 * 1024 }

/** The in-memory transport, except that each message is encoded and decoded on its way. */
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

/**
 * Runs `body` on virtual time, beginning at the date `startMillis`, and returns its Exit. `skip` moves all
 * clocks ahead without running anything.
 */
const runFrom = <E>(
  startMillis: number,
  body: (
    skip: (millis: number) => void
  ) => Effect.Effect<void, E, Scope.Scope | Layer.Success<typeof network>>
) => {
  const skip = (millis: number) => {
    execution.nowMillis += millis
  }
  const execution = VirtualRuntime.start(
    Effect.sleep(startMillis).pipe(
      Effect.andThen(() => body(skip)),
      Effect.scoped,
      Effect.provide([network, Logger.layer([])]),
      Random.withSeed("old")
    ),
    { seed: "old" }
  )
  let canContinue = true
  while (execution.exit === undefined && canContinue) canContinue = execution.step()
  return execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis))
}

/** Polls until the condition holds. Fails the test after 30 seconds of virtual time. */
const until = Effect.fnUntraced(function* <E>(what: string, holds: Effect.Effect<boolean, E>) {
  const pollMillis = 10
  let waitedMillis = 0
  while (!(yield* holds)) {
    assert.isBelow(waitedMillis, 30_000, `waiting until ${what}`)
    yield* Effect.sleep(pollMillis)
    waitedMillis += pollMillis
  }
})

/** The disk of each node, by the node's id. A node that is missing here gets an empty disk when it starts. */
type Disks = Map<string, MemoryFiles.MemoryLogFileSystem>

/** Returns functions that start, stop and inspect nodes of the key-value store, each with an autopilot. */
const makeNodes = Effect.fnUntraced(function* (disks: Disks) {
  const testScope = yield* Effect.scope
  const services = yield* Effect.context<Layer.Success<typeof network>>()
  const running = new Map<string, { scope: Scope.Closeable; node: RaftNode["Service"] }>()
  const node = (id: string) => running.get(id)!.node

  /** Starts one of the three first voters, or any other node as one that joins them. */
  const start = Effect.fnUntraced(function* (nodeId: string) {
    if (!disks.has(nodeId)) disks.set(nodeId, MemoryFiles.make())
    const membership = voters.includes(nodeId) ? { members } : { join: true, address: nodeId }
    const layer = Autopilot.layer(RaftNode, {}).pipe(
      Layer.provideMerge(KvMachine.layer({ ...group, ...membership, nodeId })),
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
  /** Waits until a running node leads, and returns its id. */
  const awaitLeader = Effect.andThen(
    until("a node leads", Effect.map(findLeader, Option.isSome)),
    Effect.map(findLeader, Option.getOrThrow)
  )

  return { awaitLeader, node, start, startVoters, stop, untilHealthy }
})

/** Starts a remote client that watches one key. `write` writes that key. */
const startClient = Effect.gen(function* () {
  const client = Layer.provide(Kv.layer, StateMachine.layerClient(KvMachine, { ...group, endpoints: voters }))
  const kv = Context.get(yield* Layer.build(client), Kv)
  /** The revisions of the acknowledged writes. */
  const written: Array<number> = []
  /** The revision of each change that the watch has delivered. */
  const watched: Array<number> = []
  const startRevision = yield* kv.put("start", value)
  yield* kv.watch("key", { after: startRevision }).pipe(
    Stream.runForEach(({ changes, revision }) =>
      Effect.sync(() => changes.forEach(() => watched.push(revision)))
    ),
    Effect.forkScoped
  )
  const write = Effect.map(kv.put("key", value), (revision) => {
    written.push(revision)
  })
  return { kv, watched, write, written }
})

/** Starts the three voters and the client. `checkRoutine` puts them through the routine events. */
const makeCluster = Effect.fnUntraced(function* (disks: Disks = new Map()) {
  const { awaitLeader, node, start, startVoters, stop, untilHealthy } = yield* makeNodes(disks)
  yield* startVoters
  yield* awaitLeader
  const { kv, watched, write, written } = yield* startClient

  /** The routine events, in the order in which they run. Each gets the id of the current leader. */
  const events = {
    // Nothing happens here, apart from the write that follows each event.
    "a write": () => Effect.void,
    "a transfer of the leadership": (leader: string) => Effect.asVoid(node(leader).transferLeadership()),
    "a restart of the leader": Effect.fnUntraced(function* (leader: string) {
      yield* stop(leader)
      yield* write
      yield* start(leader)
    }),
    "a restart of a follower": Effect.fnUntraced(function* (leader: string) {
      const follower = voters.find((id) => id !== leader)!
      yield* stop(follower)
      yield* start(follower)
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
    "the return of the new voter": () => Effect.andThen(start("n4"), () => untilHealthy("n4")),
    "the loss of the new voter's disk": Effect.fnUntraced(function* () {
      yield* stop("n4")
      disks.delete("n4")
      yield* start("n4")
      yield* untilHealthy("n4")
    }),
    "the removal of the new voter": (leader: string) =>
      Effect.andThen(node(leader).changeMembership({ _tag: "Remove", nodeId: "n4" }), stop("n4"))
  }

  /**
   * Runs each routine event, with `beforeEach` before it and a write after it. The event and the write
   * together must take less than five seconds, and the watch must see each write exactly once.
   */
  const checkRoutine = Effect.fnUntraced(function* ({ beforeEach }: { beforeEach: Effect.Effect<void> }) {
    for (const [name, event] of Object.entries(events)) {
      yield* beforeEach
      const beganMillis = yield* Clock.currentTimeMillis
      yield* event(yield* awaitLeader)
      yield* write
      assert.isBelow((yield* Clock.currentTimeMillis) - beganMillis, 5000, name)
      // The timestamps in the log must still agree with the voters' clocks.
      const { health } = yield* node(yield* awaitLeader).status
      assert.strictEqual(health.logAheadSeconds, 0, name)
      yield* until(
        `the watch has caught up after ${name}`,
        Effect.sync(() => watched.length >= written.length)
      )
      assert.deepEqual(watched, written, name)
    }
  })

  return { checkRoutine, kv, awaitLeader, node, write, written }
})

// In January 2038, the seconds since 1970 outgrow a signed 32-bit integer. The test begins in 2033, and its
// nine events take almost ten years.
it.effect("routine events and leases work after 400 idle days each, before and after January 2038", () =>
  runFrom(
    Date.UTC(2033, 0),
    Effect.fnUntraced(function* (skip) {
      const { checkRoutine, kv } = yield* makeCluster()
      // 400 days pass in 20 leaps. The nodes run between the leaps, so that they don't just see one long
      // pause.
      const leap20Days = Effect.suspend(() => {
        skip(20 * dayMillis)
        return Effect.sleep("500 millis")
      })
      const idle400Days = Effect.replicateEffect(leap20Days, 20, { discard: true })
      yield* checkRoutine({ beforeEach: idle400Days })

      // A lease of 600 days still exists after 400 days, and has ended after 800.
      yield* kv.put("leased", value, { lease: yield* kv.leases.grant("600 days") })
      yield* idle400Days
      assert.isTrue(Option.isSome(yield* kv.get("leased")), "the lease has ended early")
      yield* idle400Days
      assert.isTrue(Option.isNone(yield* kv.get("leased")), "the lease has not ended")
    })
  )
)

/** An import continues this many indexes after the last one of its backup. */
const importGap = 1e9

it.effect.each([31, 32])("no write is lost or repeated when indexes and terms cross 2^%i", (bits) =>
  Effect.gen(function* () {
    const limit = 2 ** bits

    // Take a backup of an empty key-value store, and forge its position. The imported log then begins 50
    // indexes and a few terms below the limit.
    const { contents, header } = yield* RaftNode.use(({ backup }) => backup).pipe(
      Effect.flatMap(({ bytes }) => Stream.runCollect(bytes)),
      Effect.flatMap((chunks) => Backup.open(Stream.fromArray(chunks))),
      Effect.provide(KvMachine.layerMemory)
    )
    const chunks = yield* Stream.runCollect(contents)
    const meta = {
      ...header.snapshot,
      lastIndex: LogIndex.make(limit - 50 - importGap),
      lastTerm: Term.make(limit - 4),
      membership: Membership.ofVoters(members)
    }
    yield* runFrom(
      Date.UTC(2027, 0),
      Effect.fnUntraced(function* () {
        // Import the backup on each node's disk, and start the cluster.
        const disks = new Map(voters.map((id) => [id, MemoryFiles.make()]))
        for (const [id, disk] of disks) {
          const owner = { ...group, nodeId: NodeId.make(id) }
          const restore = { ...storeOptions, contents: Stream.fromArray(chunks), isImport: true, meta, owner }
          yield* Effect.provide(Restore.restore(restore), disk.layer)
        }
        const { checkRoutine, kv, awaitLeader, node, write, written } = yield* makeCluster(disks)
        const term = Effect.flatMap(awaitLeader, (id) => Effect.map(node(id).status, ({ term }) => term))
        assert.isBelow(yield* term, limit)

        // These writes take the index past the limit. A write's revision is its log index.
        yield* Effect.replicateEffect(write, 100, { concurrency: 10 })
        assert.isBelow(written[0]!, limit)
        assert.isAbove(written.at(-1)!, limit)

        // The elections of the routine events take the term past the limit.
        yield* checkRoutine({ beforeEach: Effect.sleep("500 millis") })
        assert.isAbove(yield* term, limit)
        // A key's version counts its writes.
        assert.strictEqual(Option.getOrThrow(yield* kv.get("key")).version, written.length)
      })
    )
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))
)
