/**
 * Writes the log to storage.
 *
 * The actor enqueues writes, and learns of their end in a later turn. (A store in files may do a small flush on the event
 * loop, so the actor waits for that one: see `FsyncPolicy` in storage-file.) While a write is in progress, all later
 * ones wait and are then written together (group commit). After each write the actor receives the ticket up to which
 * everything is durable. A failed write stops the node and is never retried. A store in memory is written while the
 * rules are applied, and its `Persisted` is handled in the same turn.
 */
import * as Effect from "effect/Effect"
import type { LogStore, StorageError, WriteBatch } from "../ports/RaftStorage.ts"
import type { Persist } from "../consensus/Action.ts"
import type { Persisted } from "../consensus/Event.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as WorkLoop from "./WorkLoop.ts"

export interface LogWriter {
  /**
   * Adds writes, which are done in this order. If the log writer is idle, the write starts within this call, and
   * it also ends there if the store flushes on the event loop.
   *
   * The queue is bounded: on a follower by the leader's limits for entries in flight; on a leader because it steps down
   * when its disk makes no progress for an election timeout (see StepDown); on a single voter, which does not step down,
   * by `maxUncommittedBytes`.
   */
  readonly enqueue: (persists: ReadonlyArray<Persist>) => void
  /** Writes synchronously. Returns `undefined`, without having written anything, if that is not possible. */
  readonly writeNow: (persists: ReadonlyArray<Persist>) => Persisted | undefined
  /** Runs until the storage fails. */
  readonly run: Effect.Effect<never, StorageError>
}

export const make = (
  store: Pick<LogStore, "write" | "writeNow">,
  onPersisted: (event: Persisted) => void
): Effect.Effect<LogWriter> =>
  Effect.gen(function* () {
    let inbox: Array<Persist> = []
    let isWriting = false

    /** The work loop does not call this again before the returned effect has ended. */
    const writeAll = (): Effect.Effect<void, StorageError> | undefined => {
      const waiting = inbox
      const last = waiting.at(-1)
      if (last === undefined) return undefined
      inbox = []
      isWriting = true
      return Effect.map(store.write(mergeAll(waiting)), () => {
        isWriting = false
        onPersisted(persistedWith(last))
      })
    }

    const workLoop = yield* WorkLoop.make(writeAll)
    return {
      enqueue: (persists) => {
        if (persists.length === 0) return
        for (const persist of persists) inbox.push(persist)
        workLoop.runNow()
      },
      writeNow: (persists) => {
        const last = persists.at(-1)
        if (store.writeNow === undefined || last === undefined || isWriting || inbox.length > 0)
          return undefined
        return store.writeNow(mergeAll(persists)) ? persistedWith(last) : undefined
      },
      run: workLoop.run
    }
  })

const persistedWith = ({ ticket, lastIndex }: Persist): Persisted => ({
  _tag: "Persisted",
  ticket,
  lastIndex
})

/** Combines several writes into one. */
const mergeAll = (batches: ReadonlyArray<WriteBatch>): WriteBatch => batches.reduce(merge)

/**
 * Combines two writes into one. A truncation in the second removes blocks of the first. If it removes all of them, it
 * may also remove entries that are already on disk.
 */
export const merge = (first: WriteBatch, second: WriteBatch): WriteBatch => {
  const hardState = second.hardState ?? first.hardState
  const { truncateFrom: cut } = second
  const kept = cut === undefined ? first.blocks : first.blocks.flatMap((block) => before(block, cut))
  const mayCutStoredEntries = cut !== undefined && kept.length === 0
  const truncateFrom =
    mayCutStoredEntries && cut < (first.truncateFrom ?? Infinity) ? cut : first.truncateFrom
  const base = laterBase(first.base, second.base)
  const committed = laterIndex(first.committed, second.committed)
  const above = base === undefined ? kept : kept.flatMap((block) => after(block, base.index))
  return {
    ...(hardState === undefined ? undefined : { hardState }),
    ...(truncateFrom === undefined ? undefined : { truncateFrom }),
    ...(base === undefined ? undefined : { base }),
    ...(committed === undefined ? undefined : { committed }),
    blocks: above.concat(second.blocks)
  }
}

/** The later of two log bases: the beginning of a log never moves back. */
const laterBase = (first: EntryId | undefined, second: EntryId | undefined): EntryId | undefined =>
  first === undefined || (second !== undefined && second.index > first.index) ? second : first

/** The later of two commit indexes. */
const laterIndex = (
  first: LogIndex.LogIndex | undefined,
  second: LogIndex.LogIndex | undefined
): LogIndex.LogIndex | undefined =>
  first === undefined || second === undefined ? (second ?? first) : LogIndex.max(first, second)

const after = (block: LogEntry.EntryBlock, index: LogIndex.LogIndex): Array<LogEntry.EntryBlock> => {
  if (block.firstIndex > index) return [block]
  const last = LogEntry.lastIndex(block)
  return last <= index ? [] : [LogEntry.slice(block, LogIndex.plus(index, 1), last)]
}

const before = (block: LogEntry.EntryBlock, index: LogIndex.LogIndex): Array<LogEntry.EntryBlock> => {
  if (LogEntry.lastIndex(block) < index) return [block]
  return block.firstIndex >= index ? [] : [LogEntry.slice(block, block.firstIndex, LogIndex.plus(index, -1))]
}
