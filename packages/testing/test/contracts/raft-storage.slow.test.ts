/** The cases for the identity, retained entries and spools name the mistake of each broken store. */
import { type LogStore, RaftStorage, type Retention } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex, MemoryStorage } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Contract from "../../src/RaftStorageContract.ts"

type Mistake = (store: LogStore) => Partial<LogStore>

const overriding =
  (fixed: Partial<Retention>): Mistake =>
  ({ entries }) => ({
    entries: { ...entries, retain: (wanted) => entries.retain(() => ({ ...wanted(), ...fixed })) }
  })

/** Answers with the first block that was ever written for an index. */
const remembering: Mistake = ({ entries, write }) => {
  const blocks: Array<LogEntry.EntryBlock> = []
  return {
    write: (batch) => Effect.map(write(batch), () => void blocks.push(...batch.blocks)),
    entries: {
      ...entries,
      read: (from) => Effect.sync(() => (from === 0 ? [] : LogEntry.dropBefore(blocks, from).slice(0, 1)))
    }
  }
}

const beginningEarly: Mistake = ({ entries }) => ({
  entries: { ...entries, read: (from) => entries.read(LogIndex.plus(from, from > 1 ? -1 : 0)) }
})

const measuringAnything: Mistake = ({ entries }) => ({
  entries: { ...entries, bytesFrom: (from) => entries.bytesFrom(from) ?? 0 }
})

const reporting =
  (bytes: number): Mistake =>
  ({ entries }) => ({ entries: { ...entries, retainedBytes: () => bytes } })

const deletingAllFor =
  (leastBytes: number): Mistake =>
  ({ entries }) => {
    let isDeleted = false
    return {
      entries: {
        ...entries,
        makeRoom: (bytes) => Effect.sync(() => void (isDeleted = bytes >= leastBytes)),
        bytesFrom: (from) => (isDeleted ? undefined : entries.bytesFrom(from)),
        read: (from) => (isDeleted ? Effect.succeed([]) : entries.read(from))
      }
    }
  }

const sharingSpool: Mistake = ({ snapshots }) => {
  let first: Parameters<typeof snapshots.spool>[1] | undefined
  return { snapshots: { ...snapshots, spool: (meta, fill) => snapshots.spool(meta, (first ??= fill)) } }
}

const forgetting: Mistake = () => ({ saveIdentity: () => Effect.void })

const savingKnownFields: Mistake = ({ saveIdentity }) => ({
  saveIdentity: ({ cluster, storeId }) => saveIdentity({ cluster, storeId })
})

const merging: Mistake = ({ recovered, saveIdentity }) => ({
  saveIdentity: (identity) => saveIdentity({ ...recovered.identity, ...identity })
})

it.effect.each([
  ["discards the identity", forgetting, "has no identity", /identity is undefined/],
  ["keeps only a part of the identity", savingKnownFields, "has no identity", /, not .*ofApplication/],
  ["merges two identities", merging, "has no identity", /ofApplication.*, not /],
  ["retains nothing", overriding({ bytes: 0 }), "they are compacted", /entry 1 is missing/],
  ["retains too little", overriding({ bytes: 1 }), "as is wanted", /less than 2 MiB/],
  ["ignores the cap", overriding({ maxBytes: Infinity }), "beyond the cap", /still retained/],
  ["returns truncated entries", remembering, "that was truncated", /wrong entry 11/],
  ["returns entries before a gap", remembering, "before the gap", /wrong entry 1:/],
  ["returns entries that a snapshot has replaced", remembering, "snapshot has replaced", /wrong entry 1:/],
  ["begins before the index", beginningEarly, "while it writes and deletes", /it is at index/],
  ["measures entries that it lacks", measuringAnything, "they are compacted", /bytesFrom\(0\) is 0/],
  ["counts its log as retained", reporting(1), "make room", /before any entry/],
  ["never reports retained bytes", reporting(0), "make room", /is 0 after/],
  ["makes room without need", deletingAllFor(0), "make room", /deleted entry 1$/],
  ["makes room with its log", deletingAllFor(1), "make room", /not compacted/],
  ["has one spool for all copies", sharingSpool, "spools two", /byte 0 of the snapshot is wrong/]
] as const)("a store that $0 fails", ([, mistake, title, expected]) =>
  Effect.gen(function* () {
    const { open } = MemoryStorage.make()
    const { run } = Contract.cases({ homes: "Many" }).find(({ name }) => name.includes(title))!
    const { message } = yield* Effect.provideService(Effect.flip(run), RaftStorage, {
      open: (owner) => Effect.map(open(owner), (store) => ({ ...store, ...mistake(store) }))
    })
    assert.match(message, expected)
  })
)
