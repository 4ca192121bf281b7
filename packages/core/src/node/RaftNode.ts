/**
 * Connects the parts of a node: the actor, and the fibers around it.
 *
 * | fiber | runs while | waits for |
 * | --- | --- | --- |
 * | actor | the node runs | events and requests in its mailbox |
 * | log writer | the node runs | writes |
 * | snapshotter | the node runs | a snapshot to write |
 * | idle snapshots | the node runs | a second without new entries |
 * | snapshot receiver | the node runs | pieces of a leader's snapshot |
 * | applier | the node runs | committed entries |
 * | peer directory | the node runs | a change of members or addresses |
 * | consistency check | the node runs | digests to compute or compare |
 * | cluster | the node runs | the founding members, until the cluster is created; then a second process with this node's id |
 * | timeouts | the node runs | the request timeout of the oldest call |
 * | machine upgrade | the node runs | the moment when all members support a new version |
 * | role fibers | role and term stay the same | timers, votes and snapshots to send (see RoleFibers) |
 *
 * Most of the work runs as plain calls while the fibers are suspended (see WorkLoop). When the log, the state machine
 * or an assertion fails, the node stops itself (see Shutdown): every caller is answered, the Scope closes, and
 * `failure` fails with the reason.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import * as Monotonic from "../Monotonic.ts"
import type { RaftConfig } from "../RaftConfig.ts"
import type { RaftErrorReason } from "../RaftError.ts"
import type { RaftStorage, StorageError } from "../ports/RaftStorage.ts"
import { InvalidAddress, RaftTransport, TransportError } from "../ports/RaftTransport.ts"
import * as AdminCalls from "../calls/AdminCalls.ts"
import { ForwardDedup } from "../calls/ForwardDedup.ts"
import * as Forwarding from "../calls/Forwarding.ts"
import * as PendingCalls from "../calls/PendingCalls.ts"
import { AppendedProposals } from "../calls/Proposals.ts"
import { PendingReads } from "../calls/Reads.ts"
import type { SendWhenDurable } from "../consensus/Action.ts"
import type { Event } from "../consensus/Event.ts"
import * as MessageCheck from "../consensus/MessageCheck.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { Readings } from "../consensus/NodeState.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { Machine } from "../model/Machine.ts"
import type { Membership, PeerAddress } from "../model/Membership.ts"
import type { ClusterName, GroupId, NodeId } from "../model/NodeId.ts"
import { Notifier } from "../model/Notifier.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import * as SnapshotReceiver from "../snapshots/SnapshotReceiver.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import type { ReplicaSnapshot } from "../snapshots/Snapshotter.ts"
import { RaftTrace } from "../trace/RaftTrace.ts"
import * as Actor from "./Actor.ts"
import * as Applier from "./Applier.ts"
import * as ConsistencyCheck from "./ConsistencyCheck.ts"
import * as Handshakes from "./Handshakes.ts"
import * as LogWriter from "./LogWriter.ts"
import * as Recovery from "./Recovery.ts"
import * as MachineUpgrade from "./MachineUpgrade.ts"
import * as Mailbox from "./Mailbox.ts"
import * as NodeMetrics from "./NodeMetrics.ts"
import * as PeerDirectory from "./PeerDirectory.ts"
import * as ProposalCheck from "./ProposalCheck.ts"
import * as ProposalSpans from "./ProposalSpans.ts"
import * as Reasons from "./Reasons.ts"
import * as DroppedMessages from "./DroppedMessages.ts"
import { encodeReply } from "./Replica.ts"
import * as RoleFibers from "./RoleFibers.ts"
import type { RunningNode } from "./RunningNode.ts"
import * as Shutdown from "./Shutdown.ts"
import * as WorkLoop from "./WorkLoop.ts"

/** The options of a node. The caller has checked all ids. */
export interface Options<Command, Reply, View> {
  readonly machine: Machine<Command, Reply, View>
  readonly clusterName: ClusterName
  readonly groupId: GroupId
  readonly nodeId: NodeId
  /** The initial membership of a new cluster; `none` for a node that joins an existing one. */
  readonly membership: Membership
  /** The current addresses of members, by node id. */
  readonly addresses: Readonly<Record<string, PeerAddress>>
  /** The address of this node, if it was configured. */
  readonly address: PeerAddress | null
  readonly config: RaftConfig
  readonly attributes: Readonly<Record<string, string>>
}

/** Starts a node, which runs until the Scope closes or the node fails. */
export const make = <Command, Reply, View>(
  options: Options<Command, Reply, View>
): Effect.Effect<
  RunningNode<View>,
  StorageError | TransportError,
  RaftStorage | RaftTransport | Scope.Scope
> =>
  Effect.gen(function* () {
    const { nodeId, clusterName, groupId, config, machine, membership } = options
    const transport = yield* RaftTransport
    const clock = yield* Clock.Clock
    const random = yield* Random.Random
    const tracer = (yield* RaftTrace)(nodeId)
    const rules = yield* Actor.RaftRules
    const scope = yield* Scope.fork(yield* Effect.scope)

    // ------------------------------------------------------------------------------------------------
    // Recovery
    // ------------------------------------------------------------------------------------------------

    const nowMillis = () => Monotonic.millisOf(clock)
    const takeReadings = (): Readings => ({
      nowMillis: nowMillis(),
      wallMillis: clock.currentTimeMillisUnsafe(),
      jitter: random.nextDoubleUnsafe()
    })

    /** A random number, so that no earlier run of the node has used it. */
    const randomNumber = () => Math.floor(random.nextDoubleUnsafe() * 2 ** 45)

    const owner = { clusterName, groupId, nodeId }
    const { store, state, actions, identity, founders } = yield* Recovery.recover({
      owner,
      config,
      membership,
      newRequestId: randomNumber,
      takeReadings
    }).pipe(Scope.provide(scope))
    const node: Actor.StateCell = { state }
    const { snapshot: restored } = state
    tracer.onStart?.(node.state, nowMillis())

    const statusChange = new Notifier()
    const proposals = new AppendedProposals()
    const elections = new NodeMetrics.ElectionCounts()
    const reads = new PendingReads(() => Reasons.readTimedOut(config))

    // ------------------------------------------------------------------------------------------------
    // The parts around the actor
    // ------------------------------------------------------------------------------------------------

    const shutdown = Shutdown.make(nodeId, scope, (reason) => answerAll(reason))
    const { stopped, fail, run } = shutdown
    const workLoop = yield* WorkLoop.make(() => actor.work())
    const mailbox = Mailbox.make(config, workLoop.schedule)
    const logWriter = yield* LogWriter.make(store, mailbox.post)
    logWriter.enqueue(actions.filter(Actor.isPersist))
    const metaOf = (lastEntry: Snapshotter.AppliedEntry, snapshot: ReplicaSnapshot): SnapshotMeta =>
      Snapshotter.metaOf(nodeId, randomNumber(), node.state.configurations, lastEntry, snapshot)
    const knowsMembership = ({ lastEntry }: Snapshotter.AppliedState) =>
      Snapshotter.hasMembershipAt(node.state.configurations, lastEntry)
    const snapshotter = yield* Snapshotter.make({
      config,
      store: store.snapshots,
      lastIndex: restored?.lastIndex ?? LogIndex.zero,
      describe: metaOf,
      onTaken: mailbox.post
    })
    const consistencyCheck = ConsistencyCheck.make({
      self: nodeId,
      intervalMillis: config.consistencyCheckIntervalMillis,
      membership: () => node.state.membership,
      broadcast: (digest) => {
        const message = { _tag: "StateDigest", term: node.state.currentTerm, ...digest } as const
        for (const peer of PeerDirectory.peers(node.state).keys()) send(peer, message)
      }
    })
    const applier = yield* Applier.make({
      machine,
      consistencyCheck,
      proposals,
      tracer,
      snapshots: store.snapshots,
      onBatch: (state) => {
        if (knowsMembership(state)) snapshotter.consider(state)
      },
      onRestored: (sizeBytes) => {
        snapshotter.restored(sizeBytes)
        if (connected.size > 0) reportPeers()
      }
    })
    const receiver = yield* SnapshotReceiver.make({
      store: store.snapshots,
      onReceived: mailbox.post,
      onArrival: applier.addPiece,
      onProgress: (leader, snapshotId, offset) => sendSnapshotProgress(leader, snapshotId, offset)
    })
    if (restored !== undefined) applier.restore(restored.lastIndex)
    // Entries that were known to be committed before the restart are applied without waiting for a leader.
    applier.advance(node.state.log, node.state.commitIndex)

    const supported = machine.version ?? 0

    /** Adds a request to the mailbox, or returns why it is refused. */
    const enqueue = (request: Mailbox.Request): RaftErrorReason | undefined =>
      stopped() ?? (mailbox.offerRequest(request) ? undefined : Reasons.tooManyRequests(config))

    /**
     * Whether this leader's state machine is slower than the group commits. The entries that wait for it are in memory,
     * so they have the same limit and the same error as uncommitted ones.
     * `false` on a follower: there the rules refuse proposals with `NotLeader`.
     */
    const isApplierBehind = (): boolean => {
      const { commitIndex, config, log, role } = node.state
      const applied = applier.appliedIndex()
      return (
        role._tag === "Leader" &&
        applied < commitIndex &&
        RaftLog.bytesBetween(log, LogIndex.plus(applied, 1), commitIndex) >= config.maxUncommittedBytes
      )
    }

    const withSpan = yield* ProposalSpans.make({ machine: machine.name, groupId, nodeId })
    const enqueueProposal: RunningNode<View>["enqueueProposal"] = (untraced, caller) => {
      const proposal = withSpan(untraced, caller)
      const reason =
        stopped() ??
        (isApplierBehind()
          ? Reasons.refusal("TooMuchUncommitted", node.state)
          : enqueue({ _tag: "Propose", proposal }))
      if (reason !== undefined) proposals.refuse([proposal], reason)
    }

    /** Identifies this run to the peers. Forwarded commands are numbered from it. */
    const runId = randomNumber()

    const forwarder = Forwarding.make({
      nowMillis,
      firstRequestId: runId,
      dedup: new ForwardDedup(node.state.currentTerm),
      currentTerm: () => node.state.currentTerm,
      isLeader: () => node.state.role._tag === "Leader",
      isMember: (id) => MessageCheck.isMember(node.state, id),
      problemWith: (proposal) =>
        ProposalCheck.problemWith(proposal, { config, machine, machineVersion: applier.version }),
      encodeReply: (kind, index, reply) =>
        kind === "Session"
          ? SessionRecord.answerCodec.encode(reply as SessionRecord.SessionAnswer)
          : encodeReply(machine.reply, index, reply as Reply),
      enqueueProposal,
      send: (to, message) => send(to, message)
    })

    /** Peers that are connected according to the transport. */
    const connected = new Set<NodeId>()
    /**
     * The first election begins with this event. A node that still reads its snapshot leaves the lead to others, which can answer clients
     * sooner, unless there is no leader until its election timeout.
     */
    const reportPeers = (): void => {
      if (applier.restoredIndex() >= (restored?.lastIndex ?? LogIndex.zero))
        mailbox.post({ _tag: "PeersFound", peers: Array.from(connected) })
    }
    const droppedMessages = yield* DroppedMessages.make(nowMillis)
    const handshakes = Handshakes.make({
      self: nodeId,
      identity,
      runId,
      location: [options.address ?? "an unknown address", ...Object.values(options.attributes)]
        .join(", ")
        .slice(0, 100),
      machineName: machine.name,
      membership: founders,
      address: options.address,
      state: () => node.state,
      store,
      onAddress: () => peerDirectory.onAddress(),
      onCreated: (cluster) => {
        mailbox.post({ _tag: "ClusterCreated", cluster })
        reportPeers()
      }
    })
    const peerDirectory = PeerDirectory.make(() => node.state, {
      introduced: handshakes.addressOf,
      configured: options.addresses
    })
    const endpoint = yield* transport
      .open({
        ...owner,
        attributes:
          supported === 0
            ? options.attributes
            : { ...options.attributes, [MachineUpgrade.attribute]: `${supported}` },
        peers: peerDirectory.peers(),
        handler: {
          introduce: handshakes.introduce,
          onIntroduced: handshakes.onIntroduced,
          onRefused: handshakes.onRefused,
          onMessage: (from, message) => {
            if (stopped() !== undefined || !handshakes.acceptsMessagesFrom(from)) return
            const event: Event = { _tag: "Received", from, message }
            const isForwarding = Forwarding.isForwardingMessage(message)
            if (!isForwarding && message._tag !== "StateDigest") {
              if (!mailbox.offerMessage(event)) droppedMessages.onQueueFull()
              return
            }
            tracer.onEvent?.(event)
            if (isForwarding) forwarder.onMessage(from, message)
            else if (MessageCheck.isMember(node.state, from)) consistencyCheck.onDigest(from, message)
          },
          onPeerLost: (peer) => {
            connected.delete(peer)
            handshakes.onPeerLost(peer)
            forwarder.onPeerLost(peer)
            mailbox.post({ _tag: "PeerLost", peer })
          },
          onPeerFound: (peer) => {
            connected.add(peer)
            handshakes.onPeerFound(peer)
            reportPeers()
          }
        }
      })
      .pipe(Scope.provide(scope))
    const ownProblem = options.address === null ? undefined : endpoint.problemWith(options.address)
    if (options.address !== null && ownProblem !== undefined) {
      const reason = new InvalidAddress({ nodeId, address: options.address, detail: ownProblem })
      return yield* new TransportError({ reason })
    }
    const adminCalls = AdminCalls.make({
      config,
      enqueue: (event) => enqueue({ _tag: "Admin", event }),
      endpoint,
      stopped
    })

    const send = (to: NodeId, message: SendWhenDurable["message"]): boolean => {
      tracer.onSend?.(to, message)
      return endpoint.send(to, message)
    }

    const roleScope = yield* Scope.provide(
      RoleFibers.make({
        state: () => node.state,
        nowMillis,
        send,
        post: mailbox.post,
        openSnapshot: store.snapshots.reader,
        onStorageFailed: (error) => fail(Reasons.storageFailure(error))
      }),
      scope
    )

    const sendSnapshotProgress = (leader: NodeId, snapshotId: string, offset: number): void => {
      const reply = Snapshotting.progressReply(node.state, leader, snapshotId, offset)
      if (reply !== undefined) send(leader, reply)
    }

    const actor = Actor.make(node, {
      rules,
      tracer,
      takeReadings,
      nowMillis,
      isStopped: () => stopped() !== undefined,
      mailbox,
      proposals,
      reads,
      adminCalls,
      peerDirectory,
      roleScope,
      outbox: new Actor.Outbox(send),
      logWriter,
      applier,
      snapshotter,
      receiver,
      droppedMessages,
      onStatusChange: (before, after) => {
        elections.onChange(before, after)
        statusChange.notify()
      }
    })

    // ------------------------------------------------------------------------------------------------
    // Start and shutdown
    // ------------------------------------------------------------------------------------------------

    const answerAll = (reason: RaftErrorReason): void => {
      tracer.onStop?.(reason)
      for (const request of mailbox.drainRequests()) {
        if (request._tag === "Propose") request.proposal.onFailed(reason)
      }
      actor.failAll(reason)
      proposals.failAll()
      reads.failAll(reason)
      adminCalls.failAll(reason)
      forwarder.failAll()
      statusChange.notify()
    }

    yield* shutdown.closeOnFailure
    yield* run(
      "applier",
      applier.run.pipe(Effect.catchTag("StorageError", (error) => Effect.fail(Reasons.storageFailure(error))))
    )
    yield* run("logWriter", Effect.mapError(logWriter.run, Reasons.storageFailure))
    yield* run("snapshotter", snapshotter.run)
    const onIdle = () => {
      const state = applier.currentState()
      if (knowsMembership(state)) snapshotter.considerIdle(state)
    }
    yield* run("idleSnapshots", Snapshotter.runIdle({ applier, snapshotter, onIdle }))
    yield* run("snapshotReceiver", Scope.provide(receiver.run, scope))
    yield* run("peerDirectory", peerDirectory.run(endpoint))
    yield* run("consistencyCheck", consistencyCheck.run)
    const timeoutMillis = config.requestTimeoutMillis
    const calls = [proposals, reads, forwarder]
    yield* run("timeouts", PendingCalls.runTimeouts({ timeoutMillis, nowMillis, calls }))
    yield* roleScope.reconcile(node.state) ?? Effect.void
    yield* run("actor", workLoop.run)
    yield* run(
      "cluster",
      handshakes
        .run(endpoint)
        .pipe(Effect.catchTag("StorageError", (error) => Effect.fail(Reasons.storageFailure(error))))
    )
    const abandon = (index: LogIndex.LogIndex) => proposals.forget(index)
    if (supported > 0) {
      const upgrade = {
        supported,
        current: applier.version,
        state: () => node.state,
        statusChange,
        attributesOf: endpoint.attributesOf,
        node: { enqueueProposal, abandon }
      }
      yield* run("machineUpgrade", MachineUpgrade.run(upgrade))
    }

    const read: RunningNode<View>["read"] = (wait, options) => {
      const readId = reads.open(nowMillis(), wait)
      const reason = enqueue({ _tag: "Read", readId, mayUseLease: options?.mayUseLease ?? false })
      if (reason !== undefined) reads.fail([readId], reason)
      return readId
    }

    const running: RunningNode<View> = {
      state: () => node.state,
      clusterId: handshakes.clusterId,
      missingFounders: handshakes.missingFounders,
      refusals: handshakes.refusals,
      nowMillis,
      appliedIndex: applier.appliedIndex,
      enqueueProposal,
      changeMembership: adminCalls.changeMembership,
      transferLeadership: adminCalls.transferLeadership,
      abandon,
      forward: forwarder.forward,
      read,
      forgetRead: (readId) => reads.forget(readId),
      waiting: () => ({ proposals: proposals.size, reads: reads.size, forwarded: forwarder.size() }),
      view: applier.view,
      subscribe: applier.subscribe,
      machineVersion: applier.version,
      snapshot: () => {
        const state = applier.currentState()
        const snapshot = state.snapshot()
        return { meta: metaOf(state.lastEntry, snapshot), pieces: snapshot.pieces }
      },
      appliedBeyond: (index) => Effect.raceFirst(applier.appliedBeyond(index), shutdown.ended),
      restoredIndex: applier.restoredIndex,
      tookEffect: applier.tookEffect,
      statusChange,
      attributesOf: endpoint.attributesOf,
      stopped,
      failure: shutdown.failure
    }
    yield* NodeMetrics.register({
      node: running,
      proposals,
      elections,
      connectedPeers: () => connected.size,
      snapshotBytes: snapshotter.sizeBytes
    })
    return running
  }).pipe((node) => NodeMetrics.withAttributes(options, node))
