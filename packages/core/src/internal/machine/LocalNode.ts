/**
 * Starts a node in this process, and makes its `RaftNode`.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Digest from "effect/crypto/Digest"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as Backup from "../../Backup.ts"
import { invalidCommand, tryEager } from "../calls/Channel.ts"
import * as CallerHeader from "../model/CallerHeader.ts"
import { RaftClientListener, type RaftClientService } from "../ports/RaftClientTransport.ts"
import { fromReason, type RaftError } from "../../RaftError.ts"
import type { RaftNode } from "../../RaftNode.ts"
import * as LogSummary from "../node/LogSummary.ts"
import * as LocalChannel from "../server/LocalChannel.ts"
import * as Authorization from "./Authorization.ts"
import type { Implementation } from "./Implementation.ts"
import { validate } from "./Parameters.ts"
import * as RaftOptions from "./RaftOptions.ts"
import * as LeadershipTransfer from "../consensus/LeadershipTransfer.ts"
import type { Machine, Tagged } from "../model/Machine.ts"
import type { AnnouncedStatus, RaftStatus } from "../model/RaftStatus.ts"
import * as CommittedCommands from "../node/CommittedCommands.ts"
import * as Node from "../node/Node.ts"
import * as Wiring from "../node/Wiring.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import * as ClientService from "../server/ClientService.ts"
import * as ClientStreams from "../server/ClientStreams.ts"

/** A node that this process has started, and the two ways to it. */
export interface LocalNode {
  readonly running: RunningNode
  readonly channel: LocalChannel.LocalChannel
  readonly clientService: RaftClientService["Service"]
  /** What it tells its peers when they connect. */
  readonly attributes: Readonly<Record<string, string>>
}

/**
 * Starts a node on the `RaftTransport` and `RaftStorage` of the context. If that also has a listener for remote clients,
 * such as `TcpClientServer`, the listener serves them. When the Scope closes, the node stops and answers all pending calls.
 */
export const start = Effect.fnUntraced(function* (machine: Machine, options: RaftOptions.Options) {
  const listener = yield* RaftClientListener
  const checked = ClientService.withAddress(
    yield* RaftOptions.check(options, machine.onDisk !== undefined),
    listener.address
  )
  const running = yield* Wiring.make({ machine, ...checked })
  const streams = yield* ClientStreams.make(running, checked.config)
  const clientService = ClientService.make(running, streams)
  yield* listener.serve(clientService)
  // Finalizers run in reverse order, so here the node still works and its clients are still connected.
  yield* Effect.addFinalizer((exit) => transferOnShutdown(running, exit))
  const node: LocalNode = {
    running,
    channel: LocalChannel.make(running, streams),
    clientService,
    attributes: checked.attributes
  }
  return node
})

/**
 * Transfers leadership when the application closes the node, so that the other nodes do not wait for an election timeout
 * (thesis, section 3.10). Takes at most one election timeout. Not after a defect.
 */
const transferOnShutdown = (node: RunningNode, exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> => {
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
const statusChanges = (node: RunningNode): Stream.Stream<AnnouncedStatus, RaftError> =>
  SubscriptionRef.changes(node.status).pipe(
    Stream.takeUntil(({ role }) => role === "Shutdown"),
    Stream.buffer({ capacity: 1, strategy: "sliding" }),
    Stream.onEnd(Effect.suspend(() => (node.stopped()?._tag === "ShuttingDown" ? Effect.void : node.failure)))
  )

/** The public interface of a node. It validates all arguments, because a turn trusts its mail. */
export const toRaftNode = (
  implementation: Implementation,
  { attributes, channel, clientService, running: node }: LocalNode
): RaftNode<unknown, Tagged> => {
  const { machine, stateOf } = implementation
  const { config, owner } = node
  const local = channel.local()

  const toStatus = (announced: AnnouncedStatus): RaftStatus => ({
    ...announced,
    ...owner,
    clusterId: node.clusterId(),
    missingBootstrapMembers: node.missingBootstrapMembers(),
    refusals: node.refusals(),
    commitIndex: node.state().commitIndex,
    appliedIndex: node.appliedIndex(),
    machineVersion: node.machineVersion(),
    lastIndex: node.state().log.lastIndex,
    health: node.health.current()
  })
  const attributesOf = (nodeId: string) => (nodeId === owner.nodeId ? attributes : node.attributesOf(nodeId))

  const submit = (payload: Uint8Array) => {
    const checked = node.check({ kind: "Command", payload })
    return Effect.mapBoth(
      "_tag" in checked ? Effect.fail(checked) : node.propose(checked, undefined, "Appended"),
      {
        onFailure: fromReason,
        onSuccess: ({ index, term }) => ({ index, term })
      }
    )
  }

  return {
    nodeId: owner.nodeId,
    groupId: owner.groupId,
    machineName: machine.name,
    config: {
      electionTimeout: Duration.millis(config.electionTimeoutMillis),
      requestTimeout: Duration.millis(config.requestTimeoutMillis),
      maxCommandBytes: config.maxCommandBytes
    },
    status: Effect.sync(() => toStatus(Node.statusOf(node.state(), node.stopped() !== undefined))),
    statusChanges: Stream.map(statusChanges(node), toStatus),
    log: Effect.sync(() => LogSummary.of(node.state())),
    attributesOf,
    clientAddressOf: (nodeId) => attributesOf(nodeId)[ClientService.clientAttribute],
    read: (f, options) =>
      Effect.flatMapEager(validate("read", { f, options }), (valid) =>
        local.read((history) => f(stateOf(history.current)), valid.options)
      ),
    authorize: (caller, options) =>
      Effect.flatMapEager(validate("authorize", { caller, options }), (valid) =>
        implementation.definition.authorize === undefined || !CallerHeader.isChecked(valid.caller)
          ? Effect.void
          : Authorization.readAs(implementation, local, valid.caller)(constVoid, valid.options)
      ),
    submit: (command) =>
      Effect.flatMap(validate("submit", { command }), () =>
        Effect.flatMapEager(
          tryEager(() => machine.command.encode(command), invalidCommand),
          submit
        )
      ),
    committed: (options) =>
      Stream.unwrap(
        Effect.map(validate("committed", { options }), (valid) =>
          CommittedCommands.from(node, machine.command.decode, valid.options.from)
        )
      ),
    changeMembership: (change) =>
      Effect.flatMapEager(validate("changeMembership", { change }), (valid) =>
        Effect.mapError(node.changeMembership(valid.change), fromReason)
      ),
    transferLeadership: (options) =>
      Effect.flatMapEager(validate("transferLeadership", { options }), (valid) =>
        Effect.mapError(node.transferLeadership(valid.options?.to ?? null), fromReason)
      ),
    backup: Effect.gen(function* () {
      yield* local.read(constVoid)
      const { meta, chunks } = yield* node.backup
      const takenAtMillis = yield* Clock.currentTimeMillis
      const header = { ...owner, machine: machine.name, takenAtMillis, snapshot: meta }
      return { header, bytes: Stream.provide(Backup.encode(header, chunks), Digest.layerWebCrypto) }
    }),
    outdated: node.untilOutdated,
    failure: node.failure,
    clientService
  }
}
