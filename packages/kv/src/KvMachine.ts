/**
 * The state machine of the key-value store. A revision is the log index of a write, so it identifies this write.
 */
import * as Machine from "@effect-raft/core/internal/MachineClass"
import type { ApplyMeta, Instance } from "@effect-raft/core/internal/MachineClass"
import type { LogIndex } from "@effect-raft/core/internal/model/LogIndex"
import type { Entry } from "./internal/store/Entry.ts"
import { KvStore } from "./internal/store/KvStore.ts"
import type { Leases } from "./internal/store/Leases.ts"
import type { Records } from "./internal/store/Records.ts"
import { Watches } from "./internal/watch/Watches.ts"
import * as KvCommand from "./internal/machine/KvCommand.ts"
import * as KvQuery from "./internal/machine/KvQuery.ts"
import * as KvSnapshot from "./internal/machine/KvSnapshot.ts"
import * as LeaseCommand from "./internal/machine/LeaseCommand.ts"
import * as RangeRequest from "./internal/machine/RangeRequest.ts"
import * as TxnApply from "./internal/machine/TxnApply.ts"

/** The view for reads. Values of `get` may be kept, but not changed. */
export interface KvView {
  readonly get: (key: string) => Entry | undefined
  /** The number of keys. */
  readonly size: number
  /** The revision of the last write or deletion; 0 if there was none. */
  readonly revision: number
  readonly leases: Pick<Leases, "all" | "get" | "remainingMillis" | "time">
  /** The size of all records, its limit, and the numbers of leases and of this node's watches. */
  readonly usage: () => Record<"bytes" | "quotaBytes" | "leases" | "watches", number>
  /** Reads a range, at an older revision if `revision` is given. */
  readonly range: (request: RangeRequest.RangeRequest, revision?: number) => KvQuery.RangeAnswer
}

const holds = (condition: KvCommand.Condition, revision: number | undefined): boolean =>
  condition._tag === "IfAbsent" ? revision === undefined : revision === condition.revision

const applyTo = (store: KvStore, command: KvCommand.KvCommand, meta: ApplyMeta): KvCommand.KvReply => {
  switch (command._tag) {
    case "Put":
    case "Delete":
      return write(store, command, meta.index)
    case "Txn":
      return TxnApply.apply(store, command, meta.index)
    case "SetQuota":
      store.quotaBytes = command.bytes
      return { _tag: "QuotaSet" }
    default:
      return LeaseCommand.apply(store, command, meta)
  }
}

const write = (store: KvStore, command: KvCommand.KvWrite, index: LogIndex): KvCommand.KvReply => {
  // Only a conditional write needs the present revision.
  if (command.condition !== undefined) {
    const revision = store.present.revisionOf(command.key)
    if (!holds(command.condition, revision)) return { _tag: "ConditionFailed", revision: revision ?? null }
  }
  if (command._tag === "Delete") return { _tag: "Deleted", deleted: store.delete(command.key, index) }
  const { key, lease = null, value } = command
  const problem = lease === null ? undefined : store.leases.problemWith([{ key, lease }])
  if (problem !== undefined) return problem
  if (!store.hasRoomFor([command])) return { _tag: "StoreFull" }
  store.put(key, value, index, lease)
  return { _tag: "Written", revision: index }
}

/** The pieces of a snapshot of the present state. They can be read only once, because their memory is reused after that. */
const piecesOf = (store: KvStore, preamble: Uint8Array): Iterable<Uint8Array> => {
  const taken = store.fork()
  let isRead = false
  return {
    [Symbol.iterator]: () => {
      if (isRead) throw new Error("A snapshot is read once; take another one")
      isRead = true
      return readAndEnd(store, taken, preamble)
    }
  }
}

function* readAndEnd(store: KvStore, fork: Records, preamble: Uint8Array): Generator<Uint8Array> {
  try {
    yield* KvSnapshot.encode(fork, preamble)
  } finally {
    store.endFork(fork)
  }
}

const ask = (view: KvView, query: KvQuery.KvQuery): KvQuery.KvAnswer => {
  switch (query._tag) {
    case "Get":
      return view.get(query.key) ?? null
    case "GetRevision":
      return { _tag: "StateRevision", revision: view.revision }
    case "Range":
      return view.range(query, query.revision)
  }
}

/** The size of the history of a node: its recent changes, for watches and reads at an older revision. */
const defaultHistoryBytes = 8 * 1024 * 1024
const maxHistoryBytes = 1024 * 1024 * 1024

const make = (historyBytes: number): Instance<KvCommand.KvCommand, KvCommand.KvReply, KvView> => {
  let store = new KvStore()
  const watches = new Watches(store, historyBytes)
  const view: KvView = {
    get: (key) => store.present.get(key),
    get size() {
      return store.present.size
    },
    get revision() {
      return store.present.revision
    },
    get leases() {
      return store.leases
    },
    usage: () => ({
      bytes: store.present.index.byteLength,
      quotaBytes: store.quotaBytes,
      leases: store.leases.size,
      watches: watches.size
    }),
    range: (request, revision = store.present.revision) => {
      const records = watches.recordsAt(request.range, revision)
      return records === undefined
        ? { _tag: "NoHistory", oldest: watches.journal.oldestState, revision: store.present.revision }
        : { _tag: "Entries", ...RangeRequest.read(records, request) }
    }
  }
  return {
    apply: (command, meta) => applyTo(store, command, meta),
    view: () => view,
    snapshot: () => {
      const preamble = KvSnapshot.preambleOf(store)
      return KvSnapshot.encodeSmall(store.present, preamble) ?? piecesOf(store, preamble)
    },
    digest: () => {
      const forked = store
      const taken = forked.fork()
      return KvSnapshot.digest(taken.index, KvSnapshot.preambleOf(store), () => forked.endFork(taken))
    },
    restore: ({ index }) => {
      const reading = new KvSnapshot.Reading()
      return {
        add: (piece) => reading.add(piece),
        finish: () => {
          store = reading.finish()
          watches.restored(store, index)
        }
      }
    },
    subscribe: watches.subscribe
  }
}

/** The state machine; `KvMachine.Raft` is the service of its node. */
export class KvMachine extends Machine.Service<KvMachine>()("effect-raft/kv/KvMachine", {
  command: KvCommand.KvCommand,
  reply: KvCommand.KvReply,
  commandCodec: KvCommand.commandCodec,
  replyCodec: KvCommand.replyCodec,
  queries: {
    query: KvQuery.KvQuery,
    answer: KvQuery.KvAnswer,
    queryCodec: KvQuery.queryCodec,
    answerCodec: KvQuery.answerCodec,
    ask
  },
  make: () => make(defaultHistoryBytes)
}) {
  /** The machine of a node whose history takes at most `bytes`. Throws a `RangeError` above 1 GiB. */
  static readonly withHistory = (bytes: number): typeof KvMachine => {
    if (!(Number.isInteger(bytes) && bytes >= 0 && bytes <= maxHistoryBytes))
      throw new RangeError(
        `Invalid size of the history: expected 0 to ${maxHistoryBytes} bytes, got ${bytes}`
      )
    return class extends KvMachine {
      static override readonly machine = { ...KvMachine.machine, make: () => make(bytes) }
    }
  }
}
