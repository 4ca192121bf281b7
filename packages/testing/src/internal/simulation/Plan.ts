/**
 * The _plan_ of one simulated run: its cluster, network, clients and faults. `DrawPlan` derives a plan from a
 * seed, and `Nemesis` injects its faults.
 *
 * A plan is plain data, so it can be printed, repeated, and shrunk to the part that still fails. Each seed
 * enables a random subset of the faults ("swarm testing"), because a run with all faults at once rarely makes
 * progress, and so hides the bugs that need a combination of a few.
 */
import * as Schema from "effect/Schema"
import { MembershipChange } from "@effect-raft/core/Membership"
import { NodeId } from "@effect-raft/core/Identity"

const Nodes = Schema.Array(NodeId)

/** The affected node: a fixed one, or one that has this role at the time of the fault. */
const Victim = Schema.Union([NodeId, Schema.Literals(["leader", "follower"])])
export type Victim = typeof Victim.Type

const VictimOrAll = Schema.Union([Victim, Schema.Literal("all")])

/**
 * Where the callers that a fault adds will run: in the process of the leader, of one follower, of all
 * followers, or of a remote client. The roles are those at the time when the callers start.
 */
const Processes = Schema.Literals(["leader", "follower", "followers", "client"])

/**
 * Something that happens during a run. Besides failures, this includes extra load and the actions of an
 * operator.
 *
 * Most faults last for the `forMillis` of their `ScheduledFault`. For a fault that stops a node, that is how
 * long the node stays down. `SlowLink`, `ClockJump`, `ChangeMembership` and `Transfer` have no duration, and
 * their effects remain.
 */
export const Fault = Schema.TaggedUnion({
  /**
   * The groups cannot reach each other. Besides nodes, a group may name clients of a service. A client that
   * is in no group reaches all nodes.
   */
  Partition: { groups: Schema.Array(Schema.Array(Schema.String)) },
  /** Messages in one direction are lost; the other direction works. */
  OneWay: { from: Victim, to: Victim },
  /** A node is cut off from all others, and unless `onlyFromPeers` also from the callers of its service. */
  Isolate: { node: Victim, onlyFromPeers: Schema.optionalKey(Schema.Boolean) },
  /** A link is alternately broken and working, for `periodMillis` each. */
  Flap: { one: NodeId, other: NodeId, periodMillis: Schema.Int },
  /** From now on, both directions of a link have this delay and this bandwidth. */
  SlowLink: { one: NodeId, other: NodeId, delayMillis: Schema.Int, bytesPerSecond: Schema.Int },
  /**
   * The node's host loses its power, and restarts. Writes that were not fsynced are lost, unless
   * `keepsUnsynced` is true.
   */
  Crash: { node: Victim, keepsUnsynced: Schema.Boolean },
  /**
   * Like `Crash`, but it hits the next node that begins this call of its `OnDiskStateMachine`, `afterMillis`
   * after the call has begun. Nothing happens if no node begins the call soon.
   */
  CrashInCall: {
    call: Schema.Literals(["apply", "flush", "export", "install"]),
    afterMillis: Schema.Int,
    keepsUnsynced: Schema.Boolean
  },
  /** All hosts lose their power at the same time, and with it the writes that were not fsynced. */
  Blackout: {},
  /** An orderly shutdown and a start. */
  Restart: { node: Victim },
  /**
   * A restart with options that name different members than the log does. They name the node itself,
   * `members`, and a node that does not exist.
   */
  OtherMembers: { node: Victim, members: Nodes },
  /**
   * These nodes are killed, and restart with empty disks. If the plan has an operator, it then asks the
   * leader to demote them with `autoPromote`, so that they become voters again when they have caught up.
   */
  Wipe: { nodes: Nodes },
  /** Like `Wipe`, but a node whose disk was replaced gets an earlier one back. */
  OldDisk: { node: NodeId },
  /** The process is suspended: its fibers, timers and messages wait, while its clock keeps running. */
  Pause: { node: Victim },
  /** The messages and timers of a node wait, while it still takes calls. */
  Stall: { node: Victim },
  /**
   * All processes are suspended together. `laterMillis` says for each node, beginning with n1, how long after
   * the end of the fault it resumes.
   */
  CommonPause: { laterMillis: Schema.Array(Schema.Int) },
  /** The handler of every command takes this long, and holds up its process meanwhile. */
  SlowHandler: { node: VictimOrAll, handlerMillis: Schema.Int },
  /**
   * Extra callers arrive at a fixed rate, however slowly the cluster answers. Each sends one command, and
   * gives up after `timeoutMillis`.
   */
  LoadSpike: {
    at: Processes,
    hasSessions: Schema.Boolean,
    perSecond: Schema.Finite,
    timeoutMillis: Schema.Int
  },
  /**
   * `count` extra callers each make a call at most once in `everyMillis`, and wait for its answer. Workers
   * with large commands are called an _import_.
   */
  Workers: {
    at: Processes,
    hasSessions: Schema.Boolean,
    count: Schema.Int,
    everyMillis: Schema.Int,
    /** The size of the value that each command writes. With 0, the workers read instead. */
    writeBytes: Schema.Int
  },
  /** `count` extra callers each take a lease for `ttlMillis`, and keep renewing it. */
  Holders: { at: Processes, count: Schema.Int, ttlMillis: Schema.Int },
  /** Every write to the disk takes this long. */
  SlowDisk: { node: VictimOrAll, latencyMillis: Schema.Int },
  /** Writes to the disk do not return until the fault ends. */
  HangingDisk: { node: Victim },
  /**
   * The next write to the disk fails, which makes the node stop itself. It is restarted when the fault ends.
   */
  FailingWrite: { node: Victim, keepsUnsynced: Schema.Boolean },
  /** The wall clock jumps. */
  ClockJump: { node: NodeId, byMillis: Schema.Int },
  /** An operator requests a membership change from the leader. */
  ChangeMembership: { change: MembershipChange },
  /** An operator requests a leadership transfer, to `to` or to a member that the leader selects. */
  Transfer: { to: Schema.NullOr(NodeId) },
  /**
   * An operator takes a backup, and gives up if it is not complete when the fault ends. The simulation checks
   * a complete backup by restoring it after the run.
   */
  Backup: { node: Victim },
  /** Clients do not pause between their operations. */
  Storm: {},
  /** A process that is not a member sends invalid messages (see `FaultyPeer`). */
  Outsider: { to: Victim, seed: Schema.Int }
})
export type Fault = typeof Fault.Type
export type FaultOf<Tag extends Fault["_tag"]> = Extract<Fault, { readonly _tag: Tag }>

/** The faults that add callers to those of the plan. */
export type Callers = FaultOf<"Holders" | "LoadSpike" | "Workers">

/** A fault that begins `atMillis` into the run, and lasts for `forMillis`. */
export const ScheduledFault = Schema.Struct({
  atMillis: Schema.Int,
  forMillis: Schema.Int,
  /** The cluster that it hits, if a service has several. */
  groupId: Schema.optionalKey(Schema.String),
  fault: Fault
})
export type ScheduledFault = typeof ScheduledFault.Type

/** Describes a run from its start until all faults have ended. The recovery and the final checks follow. */
export const Plan = Schema.Struct({
  seed: Schema.String,
  /** The number of nodes that create the cluster. They are called n1, n2, and so on. */
  size: Schema.Int,
  /**
   * The number of additional nodes, whose ids continue that series. They are in no cluster until they are
   * added.
   */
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
  /** The number of steps after which the runtime preempts a fiber. */
  preemptAfterSteps: Schema.Int,
  /** Settings of all links while the faults go on (see `LinkSettings` in `network/LinkFaults.ts`). */
  network: Schema.Struct({
    /** The least and the greatest delay of a message. */
    delayMillis: Schema.Tuple([Schema.Int, Schema.Int]),
    /** The probability that a message is lost. */
    loss: Schema.Finite,
    /** The probability that a message arrives twice. */
    duplication: Schema.Finite,
    /** The probability that a request is held back for much longer than `delayMillis`. */
    heldRequests: Schema.Finite,
    /** The same for a reply. */
    heldReplies: Schema.Finite,
    /** Whether messages arrive in order, as over TCP. */
    inOrder: Schema.Boolean,
    /** Default: unlimited. */
    bytesPerSecond: Schema.optionalKey(Schema.Int),
    /**
     * While a long message is arriving, each part of this size counts as contact with its sender. Default: 32
     * KiB.
     */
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
  /**
   * How much each node's clock runs fast, in parts per thousand, beginning with n1. Default for a node: 0.
   */
  driftPerMille: Schema.Array(Schema.Int),
  /** The duration of a write on each node's disk, beginning with n1. Default for a node: 0. */
  diskMillis: Schema.Array(Schema.Int),
  /**
   * If present, the nodes keep their states in simulated files (see `DatabaseDisk`). `flakiness` is the share
   * of operations on those files that take much longer, and of copies that fail.
   */
  withDatabase: Schema.optional(Schema.Struct({ flakiness: Schema.Finite })),
  /**
   * If true, each node supports only version 0 of the state machines until its first restart, so that they
   * are upgraded during the run.
   */
  rollsOut: Schema.optionalKey(Schema.Boolean),
  /**
   * Whether an operator makes a node a voter again after its disk was replaced. If false, that is left to the
   * nodes' autopilot. Default: true.
   */
  hasOperator: Schema.optionalKey(Schema.Boolean),
  /** Whether peers are notified of a broken connection. */
  notifyLost: Schema.Boolean,
  /**
   * If true, the run must also pass the checks of `ProgressChecks`. That suits only a plan with mild faults,
   * as `DrawOverload` draws them.
   */
  checksProgress: Schema.optionalKey(Schema.Boolean),
  faults: Schema.Array(ScheduledFault)
})
export type Plan = typeof Plan.Type

/** The ids of the first `count` nodes: n1, n2, and so on. */
export const namesOf = (count: number): ReadonlyArray<NodeId> =>
  Array.from({ length: count }, (_, index) => NodeId.make(`n${index + 1}`))

/** Adds faults to a plan, and sorts all of its faults by their start. */
export const withFaults = (plan: Plan, added: ReadonlyArray<ScheduledFault>): Plan => ({
  ...plan,
  faults: [...plan.faults, ...added].sort((one, other) => one.atMillis - other.atMillis)
})
