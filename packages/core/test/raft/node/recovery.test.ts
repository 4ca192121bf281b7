/**
 * Tests `Recovery`, which builds a node's first state from its store before the node sends any message. No
 * node runs: each test recovers several times from one store in memory, as successive starts of a node
 * would.
 *
 * Besides the log, a store holds an _identity_, which has the ids of the store and of its cluster.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as Lease from "../../../src/internal/raft/consensus/Lease.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as Recovery from "../../../src/internal/raft/node/Recovery.ts"
import { CreationGuard } from "../../../src/internal/raft/ports/CreationGuard.ts"
import { RaftStorage } from "../../../src/internal/raft/ports/RaftStorage.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"

const owner = { clusterName: "test", groupId: "main", nodeId: "n1" }
/** The clocks and the random number that the rules get. No time passes in these tests. */
const readings = { nowMillis: 0, wallMillis: 0, jitter: 0 }
/** Gives a test its own store, which is empty at first. */
const inMemory = Effect.provide(MemoryStorage.layer)
const openStore = RaftStorage.use((storage) => storage.open(owner))

/** Starts the only member of a cluster, which crashes right after its recovery. */
const start = Effect.fnUntraced(function* (given: {
  /** Whether the store reports that it keeps its data only in memory. */
  readonly isVolatile?: boolean
  /** The directory that the store reports. */
  readonly directory?: string
  /** The snapshot that the node finds, as after a restore from a backup. */
  readonly snapshot?: Recovery.Prepared["snapshot"]
}) {
  const { directory, isVolatile = false, snapshot } = given
  const options = {
    ...owner,
    membership: Build.membership({ voters: 1 }),
    config: Build.config({ leaseReads: true }),
    store: { ...(yield* Recovery.openStore(owner)), directory, isVolatile },
    prepared: { snapshot, committed: 0, identity: {}, needsCheck: false }
  }
  const firstRequestId = 0
  return yield* Recovery.recover(options, firstRequestId, readings)
}, Effect.scoped)

/** Writes three entries of term 1 directly to the store. */
const writeLog = Effect.flatMap(openStore, (store) =>
  store.write({ hardState: { currentTerm: term(1), votedFor: null }, blocks: Build.blocks([1, 1, 1]) })
).pipe(Effect.scoped)

it.effect("a node that crashes right after its first start keeps the ids of its store and its cluster", () =>
  Effect.gen(function* () {
    const { identity } = yield* start({})
    expect(identity.cluster?.isCreated).toBe(true)
    expect((yield* start({})).identity).toEqual(identity)
  }).pipe(inMemory)
)

/** Starts the node, and returns what it has logged. */
const readLogOfStart = (given: Parameters<typeof start>[0]) => {
  const { layer, lines } = LogCapture.make()
  return start(given).pipe(Effect.provide(layer), Effect.as(lines))
}

it.effect("a node names its directory at each start until it has data", () =>
  Effect.gen(function* () {
    const startOnDisk = () => readLogOfStart({ directory: "/data/n1" })
    const namesDirectory = [expect.stringContaining("n1 starts without data in /data/n1.")]
    // The guard keeps the first start from creating a cluster, so the second one has an identity, but no
    // data.
    const waiting = Effect.provideService(startOnDisk(), CreationGuard, () => Effect.never)
    expect(yield* waiting).toEqual(namesDirectory)
    expect(yield* startOnDisk()).toEqual(namesDirectory)
    expect(yield* startOnDisk()).toEqual([])
  }).pipe(inMemory)
)

it.effect("an empty node whose store has no directory logs nothing", () =>
  Effect.gen(function* () {
    expect(yield* readLogOfStart({})).toEqual([])
  }).pipe(inMemory)
)

it.effect("a store that has a log but no identity is refused, because it could join any cluster", () =>
  Effect.gen(function* () {
    yield* writeLog
    expect(yield* Effect.flip(start({}))).toMatchObject({ reason: { _tag: "DamagedStore" } })
  }).pipe(inMemory)
)

// A contradiction records that a leader lacked entries that are committed on this node, which may therefore
// have their last copy. A start rebuilds the identity, so only the second restart shows that it was kept.
it.effect("a stored contradiction survives two restarts, and its index counts as committed", () =>
  Effect.gen(function* () {
    const { identity } = yield* start({})
    const contradiction = { leader: "n2", index: index(3) }
    yield* writeLog
    yield* Effect.scoped(
      Effect.flatMap(openStore, (store) => store.saveIdentity({ ...identity, contradiction }))
    )
    yield* start({})
    expect((yield* start({})).state).toMatchObject({ contradiction, commitIndex: 3 })
  }).pipe(inMemory)
)

// A `CreationGuard` is a check that a node must pass before it creates a cluster. The one here never ends.
it.effect(
  "a creation guard keeps an empty node from creating a cluster, but not a node restored from a backup",
  () =>
    Effect.gen(function* () {
      expect((yield* start({})).state.hasCluster).toBe(false)
      const snapshot = {
        ...Build.snapshot({ index: 5, term: 1 }),
        membership: Build.membership({ voters: 1 })
      }
      expect((yield* start({ snapshot })).state).toMatchObject({ hasCluster: true, commitIndex: 5 })
    }).pipe(
      inMemory,
      Effect.provideService(CreationGuard, () => Effect.never)
    )
)

// With lease reads, a follower promises its leader not to vote for an election timeout. A starting node must
// assume that it made this promise just before it went down. Only a new store in memory proves that there was
// no earlier leader, because an empty directory may mean that a disk was lost.
it.effect.each([true, false])(
  "with lease reads, a starting node withholds its vote, unless its store is new and in memory (in memory: %s)",
  (isVolatile) =>
    Effect.gen(function* () {
      const first = yield* start({ isVolatile })
      expect(Lease.hasPromisedNotToVote(first.state, readings)).toBe(!isVolatile)

      const second = yield* start({ isVolatile })
      expect(Lease.hasPromisedNotToVote(second.state, readings)).toBe(true)
    }).pipe(inMemory)
)
