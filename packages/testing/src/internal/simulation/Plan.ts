/**
 * The plan of one simulated run, derived from its seed.
 *
 * A plan is plain data: it can be printed, repeated, and reduced to the part that still fails. Each seed
 * enables a random subset of the faults ("swarm testing"), because a run with all faults at once rarely makes
 * progress and hides combinations of a few.
 */
import * as Schema from "effect/Schema"
import { MembershipChange } from "@effect-raft/core/Membership"
import { NodeId } from "@effect-raft/core/Identity"

const Nodes = Schema.Array(NodeId)

/** The affected node: a fixed one, or one that has this role at the time of the fault. */
const Victim = Schema.Union([NodeId, Schema.Literals(["leader", "follower"])])
export type Victim = typeof Victim.Type

const VictimOrAll = Schema.Union([Victim, Schema.Literal("all")])

/** The processes in which further callers run, by their roles when the callers start. */
const Processes = Schema.Literals(["leader", "follower", "followers", "client"])

/** A fault. Each ends by itself, except those that a restart of the node ends. */
export const Fault = Schema.TaggedUnion({
  /**
   * The groups cannot reach each other. They may also name clients of a service; other clients reach all
   * nodes.
   */
  Partition: { groups: Schema.Array(Schema.Array(Schema.String)) },
  /** Messages in one direction are lost; the other direction works. */
  OneWay: { from: Victim, to: Victim },
  /** A node is cut off from all others, and unless `onlyFromPeers` also from the callers of its service. */
  Isolate: { node: Victim, onlyFromPeers: Schema.optionalKey(Schema.Boolean) },
  /** A link breaks and recovers every `periodMillis`. */
  Flap: { one: NodeId, other: NodeId, periodMillis: Schema.Int },
  /** From now on, both directions of a link have this delay and this bandwidth. */
  SlowLink: { one: NodeId, other: NodeId, delayMillis: Schema.Int, bytesPerSecond: Schema.Int },
  /** The machine loses its power and restarts. `keepsUnsynced`: unsynced writes are not lost. */
  Crash: { node: Victim, keepsUnsynced: Schema.Boolean },
  /**
   * Like `Crash`, for the next node that begins this call of its `OnDiskStateMachine`, `afterMillis` into the
   * call.
   */
  CrashInCall: {
    call: Schema.Literals(["apply", "flush", "export", "install"]),
    afterMillis: Schema.Int,
    keepsUnsynced: Schema.Boolean
  },
  /** All machines lose their power at the same time. */
  Blackout: {},
  /** An orderly shutdown and a start. */
  Restart: { node: Victim },
  /**
   * A restart with options that name different members than the log: the node itself, these, and one that
   * does not exist.
   */
  OtherMembers: { node: Victim, members: Nodes },
  /**
   * These disks are replaced by empty ones. Then an operator demotes the members with `autoPromote`, if
   * possible.
   */
  Wipe: { nodes: Nodes },
  /** A node whose disk was replaced gets its previous one back, and the operator does the same. */
  OldDisk: { node: NodeId },
  /** The process is suspended: its fibers, timers and messages wait, while its clock keeps running. */
  Pause: { node: Victim },
  /** The messages and timers of a node wait, while it still takes calls. */
  Stall: { node: Victim },
  /**
   * All processes are suspended together. Each resumes that much later than the fault ends, beginning with
   * n1.
   */
  CommonPause: { laterMillis: Schema.Array(Schema.Int) },
  /** The handler of every command takes this long, and holds up its process meanwhile. */
  SlowHandler: { node: VictimOrAll, handlerMillis: Schema.Int },
  /**
   * Further callers arrive at a fixed rate, in the processes of nodes or of a remote client, and give up
   * after a while.
   */
  LoadSpike: {
    at: Processes,
    hasSessions: Schema.Boolean,
    perSecond: Schema.Finite,
    timeoutMillis: Schema.Int
  },
  /** Further callers each make a call at most once in `everyMillis`, and wait for its answer. */
  Workers: {
    at: Processes,
    hasSessions: Schema.Boolean,
    count: Schema.Int,
    everyMillis: Schema.Int,
    /** With 0, they read. */
    writeBytes: Schema.Int
  },
  /** Further callers each hold a lease of this duration. */
  Holders: { at: Processes, count: Schema.Int, ttlMillis: Schema.Int },
  /** Every write takes this long. */
  SlowDisk: { node: VictimOrAll, latencyMillis: Schema.Int },
  /** Writes do not return. */
  HangingDisk: { node: Victim },
  /** The next write fails. The node stops itself and is restarted. */
  FailingWrite: { node: Victim, keepsUnsynced: Schema.Boolean },
  /** The wall clock jumps. */
  ClockJump: { node: NodeId, byMillis: Schema.Int },
  /** An operator requests a membership change from the leader. */
  ChangeMembership: { change: MembershipChange },
  /** An operator requests a leadership transfer, to `to` or to a member that the leader selects. */
  Transfer: { to: Schema.NullOr(NodeId) },
  /** An operator takes a backup, and gives up at the end of the fault. It is restored after the run. */
  Backup: { node: Victim },
  /** Clients do not pause between their operations. */
  Storm: {},
  /** A process that is not a member sends invalid messages (see `FaultyPeer`). */
  Outsider: { to: Victim, seed: Schema.Int }
})
export type Fault = typeof Fault.Type
export type FaultOf<Tag extends Fault["_tag"]> = Extract<Fault, { readonly _tag: Tag }>
export type Callers = FaultOf<"Holders" | "LoadSpike" | "Workers">

export const ScheduledFault = Schema.Struct({
  atMillis: Schema.Int,
  forMillis: Schema.Int,
  /** The cluster that it hits, if a service has several. */
  groupId: Schema.optionalKey(Schema.String),
  fault: Fault
})
export type ScheduledFault = typeof ScheduledFault.Type

/** A run from its start until all faults have ended. */
export const Plan = Schema.Struct({
  seed: Schema.String,
  /** Nodes n1 … n7. */
  size: Schema.Int,
  /** Number of additional nodes with the following ids, which are in no cluster until they are added. */
  spares: Schema.optionalKey(Schema.Int),
  durationMillis: Schema.Int,
  clients: Schema.Int,
  /** Operations per second of all clients together. */
  operationsPerSecond: Schema.Int,
  /** Timeout of a client's request. */
  requestTimeoutMillis: Schema.Int,
  /** Limits of client sessions, as in `RaftConfig`; `null` if the clients do not use sessions. */
  sessions: Schema.NullOr(
    Schema.Struct({
      sessionTimeoutMillis: Schema.Int,
      maxSessions: Schema.Int,
      maxSessionReplies: Schema.Int,
      maxSessionReplyBytes: Schema.Int
    })
  ),
  /** Whether ready fibers run in an order drawn from the seed. */
  interleave: Schema.Boolean,
  /** The steps after which the runtime preempts a fiber. */
  preemptAfterSteps: Schema.Int,
  /** Settings of all links during the whole run. */
  network: Schema.Struct({
    delayMillis: Schema.Tuple([Schema.Int, Schema.Int]),
    loss: Schema.Finite,
    duplication: Schema.Finite,
    heldRequests: Schema.Finite,
    heldReplies: Schema.Finite,
    inOrder: Schema.Boolean,
    /** Default: unlimited. */
    bytesPerSecond: Schema.optionalKey(Schema.Int),
    /** So many bytes of a message count as contact. Default: 32 KiB. */
    partBytes: Schema.optionalKey(Schema.Int)
  }),
  /** Settings of every node, as in `RaftConfig`. */
  config: Schema.Struct({
    preVote: Schema.Boolean,
    checkQuorum: Schema.Boolean,
    maxAppendBytes: Schema.Int,
    maxInflightEntries: Schema.Int,
    snapshotEveryEntries: Schema.Int,
    snapshotTrailingEntries: Schema.Int,
    snapshotTrailingBytes: Schema.optionalKey(Schema.Int),
    maxRetainedBytes: Schema.optionalKey(Schema.Int),
    snapshotChunkBytes: Schema.Int,
    /** If true, clients read by lease. */
    leaseReads: Schema.optionalKey(Schema.Boolean),
    maxClockDriftPercent: Schema.optionalKey(Schema.Int),
    maxPromotionLagBytes: Schema.optionalKey(Schema.Int),
    maxUncommittedBytes: Schema.optionalKey(Schema.Int),
    heartbeatIntervalMillis: Schema.optionalKey(Schema.Int),
    electionTimeoutMillis: Schema.optionalKey(Schema.Int)
  }),
  /** How much each node's clock runs fast, in parts per thousand. */
  driftPerMille: Schema.Array(Schema.Int),
  /** Duration of a write on each node's disk. */
  diskMillis: Schema.Array(Schema.Int),
  /** If present, the nodes keep their states in simulated files (see `DatabaseDisk`). */
  withDatabase: Schema.optional(Schema.Struct({ flakiness: Schema.Finite })),
  /**
   * If true, a node keeps the machines at version 0 until it restarts, so that they are upgraded during the
   * run.
   */
  rollsOut: Schema.optionalKey(Schema.Boolean),
  /** If false, nobody changes the membership when a disk was replaced, unless the nodes do. Default: true. */
  hasOperator: Schema.optionalKey(Schema.Boolean),
  /** Whether peers are notified of a broken connection. */
  notifyLost: Schema.Boolean,
  /** If true, the faults are mild, and the run must also pass the checks of `ProgressChecks`. */
  checksProgress: Schema.optionalKey(Schema.Boolean),
  faults: Schema.Array(ScheduledFault)
})
export type Plan = typeof Plan.Type

export const namesOf = (count: number): ReadonlyArray<NodeId> =>
  Array.from({ length: count }, (_, position) => NodeId.make(`n${position + 1}`))

export const withFaults = (plan: Plan, added: ReadonlyArray<ScheduledFault>): Plan => ({
  ...plan,
  faults: [...plan.faults, ...added].sort((one, other) => one.atMillis - other.atMillis)
})
