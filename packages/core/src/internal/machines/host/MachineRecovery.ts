/**
 * Prepares a store for its node: checks that its data belongs to these state machines, opens the files of a state on disk,
 * and completes an operator's recovery.
 */
import * as Effect from "effect/Effect"
import * as ForcedRecovery from "../checks/ForcedRecovery.ts"
import * as SchemaCheck from "../checks/SchemaCheck.ts"
import type { Machine } from "../definition/Machine.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import type { Membership } from "../../raft/model/Membership.ts"
import type { SnapshotMeta } from "../../raft/model/Snapshot.ts"
import type { RecordedDigests } from "../../raft/model/StateDigest.ts"
import type { Prepared } from "../../raft/node/Recovery.ts"
import { DamagedStore, type LogStore, StorageError } from "../../raft/ports/RaftStorage.ts"
import * as DiskState from "../database/DiskState.ts"

export interface Options {
  readonly machines: ReadonlyArray<Machine>
  /** The initial membership of a new cluster; `none` for a node that joins an existing one. */
  readonly membership: Membership
  readonly acceptHistory?: boolean | undefined
}

/** The files stay open until the Scope closes. */
export const prepare = Effect.fnUntraced(function* (store: LogStore, options: Options) {
  const { machines } = options
  const lacking = SchemaCheck.checkNames(store.recovered, machines)
  if (lacking !== undefined) return yield* lacking
  const disk = yield* DiskState.open(store, machines)
  const incompatible = SchemaCheck.check(store.recovered, machines, disk)
  if (incompatible !== undefined) return yield* incompatible
  // An entry is applied when a quorum has it, so a power failure can take it from this log.
  const recorded = store.recovered.identity?.digests
  const digests =
    recorded !== undefined && hasEntry(store, recorded) ? withoutDatabase(recorded, machines) : undefined
  const history = yield* decideHistory(store, options)
  const expected = history === "Accept" ? undefined : digests
  const snapshot = yield* ForcedRecovery.complete(store, machines, disk, expected)
  if (disk !== undefined) yield* SchemaCheck.checkFiles(store.snapshots, snapshot, machines, disk)
  if (disk?.position !== undefined) yield* checkPosition(store, disk.position.meta, snapshot)
  const prepared: Prepared = {
    snapshot,
    // Files and digests exist only for entries that are committed.
    committed: Math.max(disk?.index ?? 0, digests?.index ?? 0),
    identity: describeMachines(store, options),
    needsCheck: true
  }
  return { prepared, digests, history, disk }
})

/** What the store records about its state machines from now on. */
const describeMachines = (
  { recovered }: LogStore,
  { acceptHistory, machines, membership }: Options
): Prepared["identity"] => {
  const { digests, hasAcceptedHistory } = recovered.identity ?? {}
  const names = membership.voters.length === 0 ? [] : machines.map(({ name }) => name)
  // Until there is data, the node may be started with any other machines.
  const known = SchemaCheck.hasData(recovered) ? recovered.identity : undefined
  return {
    ...(digests !== undefined && { digests }),
    ...(acceptHistory === true && hasAcceptedHistory === true && { hasAcceptedHistory }),
    machines: SchemaCheck.toStore(known?.machines ?? [], machines),
    bootstrapMachines: known?.bootstrapMachines ?? names
  }
}

const hasEntry = ({ recovered }: LogStore, { index, term }: LogEntry.EntryId): boolean => {
  const block = recovered.blocks.find((each) => each.firstIndex <= index && index <= LogEntry.lastIndex(each))
  return block !== undefined && LogEntry.termAt(block, index) === term
}

/** Recorded digests guard against edited handlers, and no handler runs when the entries of a database are replayed. */
const withoutDatabase = (recorded: RecordedDigests, machines: ReadonlyArray<Machine>): RecordedDigests => {
  const database = machines.find(({ kind }) => kind === "Disk")?.name
  return { ...recorded, digests: recorded.digests.filter(({ machine }) => machine !== database) }
}

/** What the node does about the history in its log (see StartCheck). A bootstrap member without data has none. */
const decideHistory = Effect.fnUntraced(function* ({ recovered }: LogStore, options: Options) {
  if (!SchemaCheck.hasData(recovered) && options.membership.voters.length > 0) return "None" as const
  if (options.acceptHistory !== true) return "Check" as const
  if (recovered.identity?.hasAcceptedHistory === true) {
    yield* Effect.logWarning("acceptHistory is ignored, because it applies to one start only. Remove it")
    return "Check" as const
  }
  yield* Effect.logWarning(
    "acceptHistory: this start accepts whatever state its handlers compute from the log"
  )
  return "Accept" as const
})

/** The machines in memory reach the position of the files through the log, so it must have that very entry. */
const checkPosition = (
  store: LogStore,
  { lastIndex, lastTerm }: SnapshotMeta,
  snapshot: SnapshotMeta | undefined
) => {
  if (lastIndex <= (snapshot?.lastIndex ?? 0) || hasEntry(store, { index: lastIndex, term: lastTerm }))
    return Effect.void
  const detail = `the files of the state end with the entry at index ${lastIndex} of term ${lastTerm}, which the log lacks`
  return Effect.fail(
    new StorageError({ reason: new DamagedStore({ location: store.directory!, offset: 0, detail }) })
  )
}
