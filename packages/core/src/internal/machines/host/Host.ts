/**
 * What the parts above Raft share: the state machines of a node, and what they may use of Raft (see `RaftHandle`).
 *
 * A host is made in two steps, with the Raft node in between: Raft needs to know what the machines have recovered.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as MutableRef from "effect/MutableRef"
import * as Scope from "effect/Scope"
import * as Monotonic from "../../../Monotonic.ts"
import type { RaftLog } from "../../raft/consensus/RaftLog.ts"
import * as KeptAnswers from "../live/KeptAnswers.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import type { ArchiveStatus } from "../model/RaftStatus.ts"
import * as Signature from "../../raft/model/Signature.ts"
import type { RecordedDigests } from "../../raft/model/StateDigest.ts"
import * as V8Version from "../model/V8Version.ts"
import type * as Raft from "../../raft/Raft.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"
import * as Recovery from "../../raft/node/Recovery.ts"
import type { Supervisor } from "../../raft/node/Supervisor.ts"
import * as EngineCheck from "../database/EngineCheck.ts"
import * as Releases from "../database/Releases.ts"
import * as Admission from "../replica/Admission.ts"
import * as MigrationGate from "../replica/MigrationGate.ts"
import * as Replica from "../replica/Replica.ts"
import { Replicas } from "../replica/Replicas.ts"
import * as SlowSteps from "../replica/SlowSteps.ts"
import * as SupportedVersion from "../replica/SupportedVersion.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as MachineRecovery from "./MachineRecovery.ts"
import type { SpecificReason } from "../../../RaftError.ts"

/** The options of a node. The caller has checked all ids. */
export interface Options
  extends Omit<Raft.Options, "location" | "machines" | "prepared" | "store">, MachineRecovery.Options {
  readonly release?: string | undefined
  readonly attributes: Readonly<Record<string, string>>
}

/** The archiver of a node (see ArchiveSource). Its functions run in the node's fibers, and must not throw. */
export interface ArchiveObserver {
  /** Called after each batch, before a snapshot can remove its entries, and before a caller gets its reply and may stop the node. */
  readonly onApplied: (log: RaftLog, appliedIndex: LogIndex.LogIndex) => void
  readonly onConfirmed: (digests: RecordedDigests) => void
  /** At `index`, a member had a different state than the majority. */
  readonly onOutvoted: (index: number) => void
  readonly status: () => ArchiveStatus
}

export interface Host extends RaftHandle<Reply, SpecificReason> {
  readonly replicas: Replicas
  /** The state on disk; absent if all states are in memory. */
  readonly disk: Recovered["disk"]
  /** What the node found in its store when it started. */
  readonly recovered: RaftHandle<Reply, SpecificReason>["recovered"] & Pick<Recovered, "digests" | "history">
  /** The version of V8 in this process, if it is known. */
  readonly v8: string | undefined
  /** The engine of the node's database, if it has one. */
  readonly engine: Recovered["engine"]
  readonly slowSteps: Recovered["slowSteps"]
  readonly admission: Admission.Admission
  readonly migrationGate: MigrationGate.MigrationGate
  readonly releases: Releases.Releases
  /** Empty without an archive. */
  readonly archive: MutableRef.MutableRef<ArchiveObserver | undefined>
  /** Closes after the node's fibers and connections, and before its store. */
  readonly lastScope: Scope.Scope
}

type Recovered = Effect.Success<ReturnType<typeof recover>>

/** Opens the store and recovers the state machines. Run it in the Scope of the supervisor. */
export const recover = Effect.fnUntraced(function* (
  options: Options,
  supervisor: Pick<Supervisor, "runFork" | "scope">
) {
  const { address, attributes, clusterName, config, groupId, machines, nodeId } = options
  const clock = yield* Clock.Clock
  const store = yield* Recovery.openStore({ clusterName, groupId, nodeId })
  const { digests, disk, history, prepared } = yield* MachineRecovery.prepare(store, options)
  const slowSteps = SlowSteps.make({
    electionTimeoutMillis: config.electionTimeoutMillis,
    nowMillis: () => Monotonic.millisOf(clock),
    warn: (message) => supervisor.runFork(Effect.logWarning(message))
  })
  const keptAnswers = KeptAnswers.make(config.maxLiveQueryBytes, supervisor.runFork)
  const replicas = yield* Effect.try({
    try: () =>
      new Replicas(
        machines.map((machine) => SlowSteps.timed(machine, slowSteps.time)),
        disk,
        (machine, files) => Replica.make(machine, files, keptAnswers)
      ),
    catch: (cause) => SnapshotRestorer.failure(disk?.position?.meta.lastIndex ?? LogIndex.zero, cause)
  })
  const lastScope = yield* Scope.fork(supervisor.scope)

  const v8 = V8Version.read()
  const engine = machines.find(({ kind }) => kind === "Disk")?.evaluation?.engine()
  const release = Releases.toAttributes(machines, options.release)
  const introduction = {
    location: [address ?? "an unknown address", ...Object.values(attributes)].join(", "),
    machines: machines.map(({ name, signatures }) => ({
      name,
      signatureHashes: signatures().map((signature) => signature && Signature.hash(signature))
    })),
    attributes: {
      ...attributes,
      ...release,
      ...SupportedVersion.toAttributes(machines, config),
      ...(v8 !== undefined && { [V8Version.attribute]: v8 }),
      ...EngineCheck.attributesOf(engine)
    }
  }
  const raftOptions: Raft.Options = { ...options, ...introduction, store, prepared }
  return { raftOptions, digests, disk, engine, history, lastScope, release, replicas, slowSteps, v8 }
})

/** Joins the recovered machines to the node that was made from their `raftOptions`. */
export const make = (recovered: Recovered, raft: RaftHandle<Reply, SpecificReason>): Host => {
  const { digests, disk, engine, history, lastScope, release, replicas, slowSteps, v8 } = recovered
  const { peers, state } = raft
  const { attributesOf } = peers
  if (disk !== undefined) disk.storeId = state().storeId
  const admission = Admission.make({ identity: raft.identity, state, attributesOf })

  return {
    ...raft,
    replicas,
    disk,
    recovered: { ...raft.recovered, digests, history },
    v8,
    engine,
    slowSteps,
    admission,
    migrationGate: MigrationGate.make(raft, replicas, admission),
    releases: Releases.make({ own: release, state, connected: peers.connected, attributesOf }),
    archive: MutableRef.make<ArchiveObserver | undefined>(undefined),
    lastScope
  }
}
