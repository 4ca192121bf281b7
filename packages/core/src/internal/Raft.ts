/**
 * The service of a node, below the typed methods of a `StateMachine`.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { RaftClientListener, type RaftClientService } from "./ports/RaftClientTransport.ts"
import { fromReason, type RaftError } from "../RaftError.ts"
import type { StartError } from "../RaftNode.ts"
import * as LogSummary from "./LogSummary.ts"
import type { ResolvedConfig } from "./model/ResolvedConfig.ts"
import * as RaftOptions from "./RaftOptions.ts"
import type { Options } from "./RaftOptions.ts"
import type { BackupSource } from "./backup/BackupSource.ts"
import * as Proposals from "./calls/Proposals.ts"
import * as Reads from "./calls/Reads.ts"
import * as LeadershipTransfer from "./consensus/LeadershipTransfer.ts"
import type { Consistency } from "./machine/Definition.ts"
import type { EntryId } from "./model/LogEntry.ts"
import type { LogIndex } from "./model/LogIndex.ts"
import type { Machine } from "./model/Machine.ts"
import type { Membership, MembershipChange } from "./model/Membership.ts"
import type { GroupId, NodeId } from "./model/NodeId.ts"
import type { AnnouncedStatus, RaftStatus } from "./model/RaftStatus.ts"
import * as CommittedCommands from "./node/CommittedCommands.ts"
import type { Committed } from "./node/CommittedCommands.ts"
import * as Node from "./node/Node.ts"
import * as Wiring from "./node/Wiring.ts"
import type { RunningNode, Waiting } from "./node/RunningNode.ts"
import type { StorageError } from "./ports/RaftStorage.ts"
import * as ClientService from "./server/ClientService.ts"
import * as ClientStreams from "./server/ClientStreams.ts"
import * as LocalStream from "./server/LocalStream.ts"
import * as SessionOperations from "./sessions/SessionOperations.ts"

export type { Committed } from "./node/CommittedCommands.ts"
export type { EntryId } from "./model/LogEntry.ts"
export type { Waiting } from "./node/RunningNode.ts"
export type { Options } from "./RaftOptions.ts"
export { RaftStatus } from "./model/RaftStatus.ts"

export type { Consistency }

/** The result of `readStale`. */
export interface StaleRead<A> {
  readonly value: A
  /** The last applied entry. */
  readonly index: LogIndex
  readonly ageMillis: number
}

/** An application's access to the group through one node. */
export interface Raft<Command, Reply, View> {
  readonly nodeId: NodeId
  readonly groupId: GroupId
  /** The settings of this node, with their defaults. */
  readonly config: ResolvedConfig

  /**
   * Replicates a command, and returns the state machine's reply when the command is durable on a quorum and applied on
   * the leader. A node that is not the leader forwards the command to the leader.
   *
   * Interruption ends only the wait: the command may still be applied. If the call fails, `error.outcome` says whether
   * the command may have taken effect.
   */
  readonly propose: (command: Command) => Effect.Effect<Reply, RaftError>

  /** Like `propose`, but also returns the index and term of the command. */
  readonly proposeAt: (command: Command) => Effect.Effect<EntryId & { readonly reply: Reply }, RaftError>

  /**
   * Appends a command to the leader's log and immediately returns its index and term (`Start` in the labs). It may not be
   * on any disk yet. `committed` shows whether it is committed: another command may appear at its index. Fails with
   * `NotLeader` on other nodes, and during a leadership transfer.
   */
  readonly submit: (command: Command) => Effect.Effect<EntryId, RaftError>

  /**
   * The operations for exactly-once commands, which are applied once even if they are sent several times. Use them with
   * `Session.open(raft.sessions)`, which numbers and retries the commands.
   */
  readonly sessions: SessionOperations.SessionOperations<Command, Reply>

  /**
   * Committed commands in order, from an index that is still in the log, and then new ones as they are applied. While
   * it waits for a new one, it fails like `outdated`.
   */
  readonly committed: (options: { readonly from: LogIndex }) => Stream.Stream<Committed<Command>, RaftError>

  /** Reads the state. `f` runs synchronously on this node and must not keep the view. */
  readonly read: <A>(
    f: (view: View) => A,
    options?: { readonly consistency?: Consistency | undefined }
  ) => Effect.Effect<A, RaftError>

  /**
   * Subscribes to items of the state machine as this node applies commands; see `Machine.Subscription`. The request is
   * that of the machine's `subscribe`. Fails with `InvalidQuery` if the machine refuses it, and like `outdated`.
   */
  readonly subscribe: (request: Uint8Array) => Stream.Stream<Uint8Array, RaftError>

  /**
   * Changes the membership, and returns the new one when the change is committed, including a joint configuration if
   * one is needed. Fails with `NotLeader` on other nodes, with `MembershipRejected` if nothing was changed, and with
   * `OutcomeUnknown` if the leader steps down or the request timeout passes first; then `status` shows the membership.
   *
   * Interruption ends only the wait: the change may still be completed.
   */
  readonly changeMembership: (change: MembershipChange) => Effect.Effect<Membership, RaftError>

  /** The state with all writes that were acknowledged before the call began; see `RaftNode`. */
  readonly backup: Effect.Effect<BackupSource, RaftError | StorageError, Scope.Scope>

  /**
   * Transfers leadership to `to`, or to the voter that has applied the most, and returns the new leader. Commands wait
   * during the transfer, at most for an election timeout. After that the leader continues, and the call fails with
   * `TransferFailed`, as during another transfer. Succeeds at once if `to` is this leader. Fails with `NotLeader` on
   * other nodes.
   */
  readonly transferLeadership: (options?: {
    readonly to?: NodeId | undefined
  }) => Effect.Effect<NodeId, RaftError>

  /**
   * Reads this node's current state, and returns the last applied index with it. The state has everything that a
   * leader had reported as committed `ageMillis` ago (infinite if there was no such time yet). Later writes may be missing.
   */
  readonly readStale: <A>(f: (view: View) => A) => Effect.Effect<StaleRead<A>, RaftError>

  /** The current status of this node. */
  readonly status: Effect.Effect<RaftStatus>

  /** What this node's log contains now. */
  readonly log: Effect.Effect<LogSummary.LogSummary>

  /**
   * The status now, after every change of role, term, leader or membership, and when a leadership transfer begins or
   * ends. The last one has the role `Shutdown`. After it the stream ends if the Scope was closed, or fails with the same
   * error as `failure` if the node failed.
   */
  readonly changes: Stream.Stream<RaftStatus, RaftError>

  /** The attributes that a peer sent when it connected, such as the URL of its HTTP API, or this node's own. */
  readonly attributesOf: (nodeId: NodeId) => Readonly<Record<string, string>>

  /** The number of calls that wait, for metrics and tests. */
  readonly waiting: Effect.Effect<Waiting>

  /** The applied state, at once. Only for a short check that must not wait behind reads. */
  readonly view: () => View

  /** The service that listeners use to serve remote clients. */
  readonly clientService: RaftClientService["Service"]

  /**
   * Never succeeds. Fails when this node's state is more than four election timeouts old, so that its readers may
   * miss changes: with `NoLeader` if there is no contact with a leader, otherwise with `Lagging`. Also fails when the node
   * stops. All streams of the state end with it; use `Stream.retry` to wait until the node has caught up.
   */
  readonly outdated: Effect.Effect<never, RaftError>

  /** Never succeeds. Fails when the node has stopped because of a failure, for example of its disk. */
  readonly failure: Effect.Effect<never, RaftError>
}

/** Why a node could not start. */
export type RaftStartError = StartError

/**
 * Starts a node that replicates the state machine. Requires a `RaftTransport` and a `RaftStorage`. If it is also provided with a
 * listener for remote clients, such as `TcpClientServer`, that listener serves them. When the Scope closes, the
 * node stops and answers all pending calls.
 *
 * Several groups, each with its own `groupId`, can share transport, storage and listener.
 */
export const make = Effect.fnUntraced(function* <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  options: Options
) {
  const listener = yield* RaftClientListener
  const checked = ClientService.withAddress(
    yield* RaftOptions.check(options, machine.onDisk !== undefined),
    listener.address
  )
  const node = yield* Wiring.make({ machine, ...checked })
  const streams = yield* ClientStreams.make(node, checked.config)
  const raft = serviceOf(machine, node, streams, checked)
  yield* listener.serve(raft.clientService)
  // Finalizers run in reverse order, so here the node still works and its clients are still connected.
  yield* Effect.addFinalizer((exit) => transferOnShutdown(node, exit))
  return raft
})

/**
 * Transfers leadership when the application closes the node, so that the other nodes do not wait for an election timeout
 * (thesis, section 3.10). Takes at most one election timeout. Not after a defect.
 */
const transferOnShutdown = (
  node: RunningNode<unknown>,
  exit: Exit.Exit<unknown, unknown>
): Effect.Effect<void> => {
  const state = node.state()
  // The choice of a successor depends only on the monotonic clock.
  const successor = LeadershipTransfer.bestSuccessor(state, {
    nowMillis: node.nowMillis(),
    wallMillis: 0,
    jitter: 0
  })
  return node.stopped() !== undefined || Exit.hasDies(exit) || successor === undefined
    ? Effect.void
    : node
        .transferLeadership(null)
        .pipe(Effect.timeoutOption(state.config.electionTimeoutMillis), Effect.ignore)
}

/** A reader that is slow misses changes, but never the latest one. */
const statusChanges = (node: RunningNode<unknown>): Stream.Stream<AnnouncedStatus, RaftError> =>
  SubscriptionRef.changes(node.status).pipe(
    Stream.takeUntil(({ role }) => role === "Shutdown"),
    Stream.buffer({ capacity: 1, strategy: "sliding" }),
    Stream.onEnd(Effect.suspend(() => (node.stopped()?._tag === "ShuttingDown" ? Effect.void : node.failure)))
  )

/** Makes the `Raft` service of a node: encodes commands, decodes replies, and converts errors and the status. */
const serviceOf = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  node: RunningNode<View>,
  streams: ClientStreams.ClientStreams,
  { attributes, nodeId, clusterName, groupId, config }: RaftOptions.Checked
): Raft<Command, Reply, View> => {
  const proposeCommand = <A>(
    command: Command,
    converter: Proposals.ReplyConverter<Reply, A>
  ): Effect.Effect<A, RaftError> =>
    Effect.suspend(() => {
      const payload = Proposals.tryEncode(machine, node, command)
      return payload instanceof Uint8Array
        ? Proposals.propose(node, { kind: "Command", payload }, converter)
        : Effect.fail(fromReason(payload))
    })

  const decodeReply = machine.reply.decode
  const replyOnly = { decodeReply, toResult: (_position: EntryId, reply: Reply) => reply }
  const replyAndPosition = {
    decodeReply,
    toResult: ({ index, term }: EntryId, reply: Reply) => ({ index, term, reply })
  }

  const statusOf = (announced: AnnouncedStatus): RaftStatus => ({
    ...announced,
    clusterName,
    groupId,
    nodeId,
    clusterId: node.clusterId(),
    missingFounders: node.missingFounders(),
    refusals: node.refusals(),
    commitIndex: node.state().commitIndex,
    appliedIndex: node.appliedIndex(),
    machineVersion: node.machineVersion(),
    lastIndex: node.state().log.lastIndex,
    health: node.health.current()
  })
  const changes = Stream.map(statusChanges(node), statusOf)

  const readState = <A>(f: (view: View) => A, consistency: Consistency): Effect.Effect<A, RaftError> =>
    Effect.mapError(
      consistency === "stale" ? node.look(f) : Reads.read(node, f, { mayUseLease: consistency === "lease" }),
      fromReason
    )

  return {
    nodeId,
    groupId,
    config,
    propose: (command) => proposeCommand(command, replyOnly),
    proposeAt: (command) => proposeCommand(command, replyAndPosition),
    submit: (command) =>
      Proposals.encode(machine, node, command).pipe(
        Effect.flatMap((payload) => node.propose({ kind: "Command", payload }, undefined, "Appended")),
        Effect.map(({ index, term }) => ({ index, term })),
        Effect.mapError(fromReason)
      ),
    sessions: SessionOperations.make(node, machine, config),
    committed: ({ from }) => CommittedCommands.from(node, machine.command.decode, from),
    read: (f, options) => readState(f, options?.consistency ?? "linearizable"),
    subscribe: (request) => LocalStream.subscribe(streams, request),
    changeMembership: (change) => Effect.mapError(node.changeMembership(change), fromReason),
    backup: Effect.andThen(readState(constVoid, "linearizable"), node.backup),
    readStale: (f) =>
      readState(
        (view) => ({
          value: f(view),
          index: node.appliedIndex(),
          ageMillis: node.health.lagMillis()
        }),
        "stale"
      ),
    transferLeadership: (options) =>
      Effect.mapError(node.transferLeadership(options?.to ?? null), fromReason),
    status: Effect.sync(() => statusOf(Node.statusOf(node.state(), node.stopped() !== undefined))),
    log: Effect.sync(() => LogSummary.of(node.state())),
    changes,
    attributesOf: (id) => (id === nodeId ? attributes : node.attributesOf(id)),
    waiting: Effect.sync(node.waiting),
    clientService: ClientService.make({ machine, node, clusterName, groupId, nodeId, config, streams }),
    view: node.view,
    outdated: node.untilOutdated,
    failure: node.failure
  }
}
