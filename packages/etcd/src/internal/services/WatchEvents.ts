/**
 * The events in the responses of etcd's service Watch: how a change of the key-value store becomes one, how
 * much memory they take, and how a large response is split. All functions are pure. `Watchers.ts` decides
 * which events to send, and when.
 */
import * as Key from "@effect-raft/kv/Key"
import type { Change } from "@effect-raft/kv/Kv"
import type * as M from "../protocol/KvMessages.ts"
import type { Init } from "../protocol/Table.ts"
import { keyValueOf } from "./Requests.ts"

/** An estimate of the memory that an entry in an event takes besides its key and value. */
export const overheadBytes = 128
/** A client that asks for fragments gets no response above this size, unless a single event is larger. */
const fragmentBytes = 1536 * 1024

/** The numbers of etcd's `EventType`. A filter (NOPUT, NODELETE) has the number of the type that it drops. */
export const eventTypes = { put: 0, delete: 1 }

/**
 * Translates a change to etcd's event. That of a deletion has only the key, and the revision of the deletion.
 */
export const eventOf = (change: Change, revision: number): Init<M.Event> => ({
  type: change._tag === "Put" ? eventTypes.put : eventTypes.delete,
  kv:
    change._tag === "Put"
      ? keyValueOf(change.entry)
      : { key: Key.toBytes(change.key), mod_revision: revision },
  prev_kv: change.previous && keyValueOf(change.previous)
})

/** Estimates the memory of an event, including its previous entry. Each event from `eventOf` has a key. */
export const sizeOf = ({ kv, prev_kv }: Init<M.Event>): number =>
  overheadBytes +
  kv!.key!.byteLength +
  (kv!.value?.byteLength ?? 0) +
  (prev_kv === undefined ? 0 : sizeOf({ kv: prev_kv }))

/** Estimates the memory of all events in these responses. */
export const countEventBytes = (responses: ReadonlyArray<Init<M.WatchResponse>>): number => {
  let bytes = 0
  for (const { events = [] } of responses) for (const event of events) bytes += sizeOf(event)
  return bytes
}

/**
 * Splits the events of one response into parts of at most `fragmentBytes`, which the client joins again. It
 * returns one empty part if there are no events, so that a notice is still sent.
 */
export const splitIntoFragments = (
  events: ReadonlyArray<Init<M.Event>>
): ReadonlyArray<ReadonlyArray<Init<M.Event>>> => {
  const fragments: Array<Array<Init<M.Event>>> = [[]]
  let bytes = 0
  for (const event of events) {
    if (bytes > 0 && bytes + sizeOf(event) > fragmentBytes) {
      fragments.push([])
      bytes = 0
    }
    fragments.at(-1)!.push(event)
    bytes += sizeOf(event)
  }
  return fragments
}
