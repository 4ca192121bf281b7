/** What a node makes of its store when it starts, before it sends any message. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Lease from "../../../src/internal/raft/consensus/Lease.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as Recovery from "../../../src/internal/raft/node/Recovery.ts"
import { CreationGuard } from "../../../src/internal/raft/ports/CreationGuard.ts"
import { RaftStorage } from "../../../src/internal/raft/ports/RaftStorage.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"

const owner = { clusterName: "test", groupId: "main", nodeId: "n1" }
const readings = { nowMillis: 0, wallMillis: 0, jitter: 0 }
const inMemory = Effect.provide(MemoryStorage.layer)
const openStore = RaftStorage.use((storage) => storage.open(owner))

/** Starts the only member of a cluster, which crashes right after its recovery. */
const start = Effect.fnUntraced(function* (given: {
  readonly isVolatile?: boolean
  readonly snapshot?: Recovery.Prepared["snapshot"]
}) {
  const { isVolatile = false, snapshot } = given
  const options = {
    ...owner,
    membership: Build.membership({ voters: 1 }),
    config: Build.config({ leaseReads: true }),
    store: { ...(yield* Recovery.openStore(owner)), isVolatile },
    prepared: { snapshot, committed: 0, identity: {}, needsCheck: false }
  }
  return yield* Recovery.recover(options, 0, readings)
}, Effect.scoped)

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

it.effect("a store that has a log but no identity is refused, because it could join any cluster", () =>
  Effect.gen(function* () {
    yield* writeLog
    expect((yield* Effect.flip(start({}))).reason._tag).toBe("DamagedStore")
  }).pipe(inMemory)
)

it.effect("a node still protects the entries that a leader lacked after its second restart", () =>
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

it.effect("a guard keeps an empty node from creating a cluster, but not one that was restored", () =>
  Effect.gen(function* () {
    expect((yield* start({})).state.hasCluster).toBe(false)
    const snapshot = { ...Build.snapshot({ index: 5, term: 1 }), membership: Build.membership({ voters: 1 }) }
    expect((yield* start({ snapshot })).state).toMatchObject({ hasCluster: true, commitIndex: 5 })
  }).pipe(
    inMemory,
    Effect.provideService(CreationGuard, () => Effect.never)
  )
)

it.effect.each([true, false])(
  "a node waits for a lease that it may have granted, unless its store is new and in memory (in memory: %s)",
  (isVolatile) =>
    Effect.gen(function* () {
      const waits = Effect.map(start({ isVolatile }), ({ state }) =>
        Lease.hasPromisedNotToVote(state, readings)
      )
      expect([yield* waits, yield* waits]).toEqual([!isVolatile, true])
    }).pipe(inMemory)
)
