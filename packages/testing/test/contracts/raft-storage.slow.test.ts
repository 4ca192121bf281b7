/**
 * Tests that `RaftStorageContract`, the suite that every implementation of `RaftStorage` must pass, detects
 * broken stores. Each test wraps the correct `MemoryStorage` so that it has one bug, and runs the case of the
 * suite that should find it. The bugs concern three parts of a store:
 *
 * - The _identity_ records which store this is, and to which cluster it belongs.
 * - _Retained_ entries are compacted entries that the store keeps, so that a peer can catch up without a
 *   snapshot. `makeRoom` may delete them, but no others.
 * - A _spool_ is a temporary copy of the state, which is stored to be sent to a peer.
 */
import { type LogStore, RaftStorage, type Retention } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex, MemoryStorage } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Contract from "../../src/RaftStorageContract.ts"

/** Returns the members with which a broken store replaces those of a correct one. */
type Bug = (store: LogStore) => Partial<LogStore>

/** Uses these limits for retained entries, whatever the node asks for. */
const overridesRetention =
  (fixed: Partial<Retention>): Bug =>
  ({ entries }) => ({
    entries: { ...entries, retain: (wanted) => entries.retain(() => ({ ...wanted(), ...fixed })) }
  })

/** Answers a read with the first block that was ever written for its index, even if that has been removed. */
const neverForgets: Bug = ({ entries, write }) => {
  const blocks: Array<LogEntry.EntryBlock> = []
  return {
    write: (batch) =>
      Effect.map(write(batch), () => {
        blocks.push(...batch.blocks)
      }),
    entries: {
      ...entries,
      read: (from) => Effect.sync(() => (from === 0 ? [] : LogEntry.dropBefore(blocks, from).slice(0, 1)))
    }
  }
}

const readsOneEntryEarly: Bug = ({ entries }) => ({
  entries: { ...entries, read: (from) => entries.read(LogIndex.plus(from, from > 1 ? -1 : 0)) }
})

/** `bytesFrom` must return `undefined` for an entry that the store lacks. This returns 0. */
const measuresMissingEntries: Bug = ({ entries }) => ({
  entries: { ...entries, bytesFrom: (from) => entries.bytesFrom(from) ?? 0 }
})

const reportsRetainedBytes =
  (bytes: number): Bug =>
  ({ entries }) => ({ entries: { ...entries, retainedBytes: () => bytes } })

/** Loses all entries, compacted or not, when `makeRoom` asks for at least `leastBytes`. */
const deletesAllToMakeRoom =
  (leastBytes: number): Bug =>
  ({ entries }) => {
    let isDeleted = false
    return {
      entries: {
        ...entries,
        makeRoom: (bytes) =>
          Effect.sync(() => {
            isDeleted = bytes >= leastBytes
          }),
        bytesFrom: (from) => (isDeleted ? undefined : entries.bytesFrom(from)),
        read: (from) => (isDeleted ? Effect.succeed([]) : entries.read(from))
      }
    }
  }

/** Fills every spool with the bytes of the first one. */
const sharesOneSpool: Bug = ({ snapshots }) => {
  let firstFill: Parameters<typeof snapshots.spool>[1] | undefined
  return {
    snapshots: {
      ...snapshots,
      spool: (meta, fill) => {
        firstFill ??= fill
        return snapshots.spool(meta, firstFill)
      }
    }
  }
}

const discardsIdentity: Bug = () => ({ saveIdentity: () => Effect.void })

/**
 * A store must also keep the fields that the identity's type does not name. The suite's is `ofApplication`.
 */
const savesOnlyKnownFields: Bug = ({ saveIdentity }) => ({
  saveIdentity: ({ cluster, storeId }) => saveIdentity({ cluster, storeId })
})

/** A new identity must replace the old one. This keeps the fields that only the old one has. */
const mergesIdentities: Bug = ({ recovered, saveIdentity }) => ({
  saveIdentity: (identity) => saveIdentity({ ...recovered.identity, ...identity })
})

// Each row has a description, the bug, a part of the name of the case that must fail, and that case's error.
// The cases and their numbers are in `IdentityContract.ts` and `CatchUpContract.ts`.
it.effect.each([
  ["discards the identity", discardsIdentity, "has no identity", /identity is undefined/],
  ["keeps only a part of the identity", savesOnlyKnownFields, "has no identity", /, not .*ofApplication/],
  ["merges two identities", mergesIdentities, "has no identity", /ofApplication.*, not /],
  ["retains nothing", overridesRetention({ bytes: 0 }), "they are compacted", /entry 1 is missing/],
  ["retains too little", overridesRetention({ bytes: 1 }), "as is wanted", /less than 2 MiB/],
  [
    "ignores the cap on retained bytes",
    overridesRetention({ maxBytes: Infinity }),
    "beyond the cap",
    /still retained/
  ],
  ["returns truncated entries", neverForgets, "that was truncated", /wrong entry 11/],
  ["returns entries before a gap", neverForgets, "before the gap", /wrong entry 1:/],
  ["returns entries that a snapshot has replaced", neverForgets, "snapshot has replaced", /wrong entry 1:/],
  ["begins a read too early", readsOneEntryEarly, "while it writes and deletes", /it is at index/],
  ["measures entries that it lacks", measuresMissingEntries, "they are compacted", /bytesFrom\(0\) is 0/],
  ["counts uncompacted entries as retained", reportsRetainedBytes(1), "make room", /before any entry/],
  ["never reports retained bytes", reportsRetainedBytes(0), "make room", /is 0 after/],
  ["deletes entries when no room is needed", deletesAllToMakeRoom(0), "make room", /deleted entry 1$/],
  ["deletes uncompacted entries to make room", deletesAllToMakeRoom(1), "make room", /not compacted/],
  ["has one spool for all copies", sharesOneSpool, "spools two", /byte 0 of the snapshot is wrong/]
] as const)("the suite detects a store that $0", ([, bug, partOfCaseName, expectedError]) =>
  Effect.gen(function* () {
    const { open } = MemoryStorage.make()
    // "Many" says that this storage keeps a separate store for each node.
    const { run } = Contract.cases({ homes: "Many" }).find(({ name }) => name.includes(partOfCaseName))!
    const { message } = yield* Effect.provideService(Effect.flip(run), RaftStorage, {
      open: (owner) => Effect.map(open(owner), (store) => ({ ...store, ...bug(store) }))
    })
    assert.match(message, expectedError)
  })
)
