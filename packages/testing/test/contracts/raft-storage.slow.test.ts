/**
 * Tests that `RaftStorageContract`, the suite that every implementation of `RaftStorage` must pass, detects
 * broken stores. Each test wraps the correct `MemoryStorage` so that it has one bug, and runs the case of the
 * suite that should find it. The bugs concern three parts of a store:
 *
 * - The _identity_ records which store this is, and to which cluster it belongs.
 * - _Retained_ entries are compacted entries that the store keeps, so that a peer can catch up without a
 *   snapshot. `makeRoom` may delete them, but no others.
 * - The snapshots include _spools_: temporary copies of the state, which are stored to be sent to a peer.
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
  ({ leastBytes }: { readonly leastBytes: number }): Bug =>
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

/** Starts a snapshot that the node takes itself from the beginning, even when asked to resume it. */
const resumesOnlyReceived: Bug = ({ snapshots }) => ({
  snapshots: {
    ...snapshots,
    writer: (options) =>
      snapshots.writer(options.purpose === "Take" ? { ...options, resume: false } : options)
  }
})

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

interface BrokenStore {
  /** Completes the title of the test. */
  readonly flaw: string
  readonly bug: Bug
  /** The case of the suite that must fail. See `IdentityContract.ts` and `CatchUpContract.ts`. */
  readonly caseName: string
  /** That case's message. The indexes and sizes in it are those that the case uses. */
  readonly error: RegExp
}

const brokenStores: ReadonlyArray<BrokenStore> = [
  {
    flaw: "discards the identity",
    bug: discardsIdentity,
    caseName: "has no identity when new, and then the last one that was saved",
    error: /the identity is undefined/
  },
  {
    flaw: "keeps only a part of the identity",
    bug: savesOnlyKnownFields,
    caseName: "has no identity when new, and then the last one that was saved",
    // The expected identity, after "not", has the field that the store has dropped.
    error: /the identity is .*, not .*"ofApplication"/
  },
  {
    flaw: "merges two identities",
    bug: mergesIdentities,
    caseName: "has no identity when new, and then the last one that was saved",
    // The recovered identity, before "not", still has a field of the one that was replaced.
    error: /the identity is .*"ofApplication".*, not /
  },
  {
    flaw: "retains nothing",
    bug: overridesRetention({ bytes: 0 }),
    caseName: "reads entries before and after they are compacted",
    error: /entry 1 is missing/
  },
  {
    flaw: "measures entries that it lacks",
    bug: measuresMissingEntries,
    caseName: "reads entries before and after they are compacted",
    error: /bytesFrom\(0\) is 0/
  },
  {
    flaw: "retains too little",
    bug: overridesRetention({ bytes: 1 }),
    caseName: "retains about as much as is wanted",
    error: /less than 2 MiB are retained/
  },
  {
    flaw: "ignores the cap on retained bytes",
    bug: overridesRetention({ maxBytes: Infinity }),
    caseName: "deletes entries beyond the cap",
    error: /entry 1 is still retained/
  },
  {
    flaw: "returns truncated entries",
    bug: neverForgets,
    caseName: "reads no entry that was truncated",
    error: /has a wrong entry 11/
  },
  {
    flaw: "returns entries before a gap",
    bug: neverForgets,
    caseName: "reads no entry before the gap that a leader's snapshot leaves",
    error: /has a wrong entry 1:/
  },
  {
    flaw: "returns entries that a snapshot has replaced",
    bug: neverForgets,
    caseName: "reads no entry that a leader's snapshot has replaced",
    error: /has a wrong entry 1:/
  },
  {
    flaw: "begins a read too early",
    bug: readsOneEntryEarly,
    caseName: "reads entries while it writes and deletes others",
    error: /has a wrong entry .*: it is at index/
  },
  {
    flaw: "counts uncompacted entries as retained",
    bug: reportsRetainedBytes(1),
    caseName: "measures its retained entries, and deletes no others to make room",
    error: /retainedBytes is 1 before any entry is compacted/
  },
  {
    flaw: "never reports retained bytes",
    bug: reportsRetainedBytes(0),
    caseName: "measures its retained entries, and deletes no others to make room",
    error: /retainedBytes is 0 after 128 MiB were compacted/
  },
  {
    flaw: "deletes entries when no room is needed",
    bug: deletesAllToMakeRoom({ leastBytes: 0 }),
    caseName: "measures its retained entries, and deletes no others to make room",
    error: /makeRoom\(0\) has deleted entry 1$/
  },
  {
    flaw: "deletes uncompacted entries to make room",
    bug: deletesAllToMakeRoom({ leastBytes: 1 }),
    caseName: "measures its retained entries, and deletes no others to make room",
    error: /makeRoom has deleted entry \d+, which is not compacted/
  },
  {
    flaw: "has one spool for all copies",
    bug: sharesOneSpool,
    caseName: "spools two copies beside a writer, and neither becomes the newest snapshot",
    error: /byte 0 of the snapshot is wrong/
  },
  {
    flaw: "resumes only the snapshots that it receives",
    bug: resumesOnlyReceived,
    caseName: "resumes an incomplete snapshot many times",
    error: /the incomplete snapshot has 0 bytes, although 1200000 were written/
  }
]

for (const { bug, caseName, error, flaw } of brokenStores)
  it.effect(`the suite detects a store that ${flaw}`, () =>
    Effect.gen(function* () {
      const { open } = MemoryStorage.make()
      // "Many" says that this storage keeps a separate store for each node.
      const contractCase = Contract.cases({ homes: "Many" }).find(({ name }) => name === caseName)
      assert(contractCase !== undefined, `the suite has no case "${caseName}"`)
      const runOnBrokenStore = Effect.provideService(contractCase.run, RaftStorage, {
        open: (owner) => Effect.map(open(owner), (store) => ({ ...store, ...bug(store) }))
      })
      const { message } = yield* Effect.flip(runOnBrokenStore)
      assert.match(message, error)
    })
  )
