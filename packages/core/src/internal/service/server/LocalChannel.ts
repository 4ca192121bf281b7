/**
 * The `Channel` through which the methods of a state machine reach the node in their own process. `LocalNode`
 * makes one for each state machine.
 *
 * Its commands pass the same check as those of remote clients. But a local caller can't be redirected, so a
 * node that is not the leader always forwards them. Its streams are served by `ClientStreams`, in the same
 * time slices as those of remote clients. Live queries, which read the state directly, are in
 * `LocalSubscribers`.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { Caller } from "../../../Caller.ts"
import {
  type Answer,
  type AskOptions,
  invalidQuery,
  type LocalState,
  type OnOpen
} from "../../machines/sessions/Channel.ts"
import * as Proposals from "../../raft/calls/Proposals.ts"
import type { ProposalKind } from "../../raft/model/LogEntry.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { Subscribe } from "../../machines/model/Handler.ts"
import type { AppliedState } from "../../machines/model/AppliedState.ts"
import { SlowQuery } from "../../machines/model/SlowQuery.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import { encodeApplied, toSessionAnswer } from "../../machines/replica/Replies.ts"
import { type ClientAnswer, creditOf } from "../ports/RaftClientTransport.ts"
import { fromReason, type RaftError, type SpecificReason } from "../../../RaftError.ts"
import type { Reply } from "../../machines/sessions/EntryResult.ts"
import type { NodeChannel } from "../../machines/sessions/Session.ts"
import * as SessionRecord from "../../machines/sessions/SessionRecord.ts"
import { awaitVersion } from "./AwaitVersion.ts"
import type { ClientStreams } from "./ClientStreams.ts"
import type { ConnectionStreams } from "./ConnectionStreams.ts"
import * as LocalSubscribers from "./LocalSubscribers.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import * as MachineReads from "../../machines/host/MachineReads.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import { Kind } from "../../machines/model/EntryKinds.ts"

export interface LocalChannel extends NodeChannel {
  /** With a `caller`, the state machine's `allow` rules decide whether that caller may run the query. */
  readonly query: (
    query: Uint8Array,
    options?: AskOptions,
    caller?: Caller
  ) => Effect.Effect<Answer, RaftError>
  readonly local: () => LocalState
}

export const make = (node: RunningNode, replica: Replica, streams: ClientStreams): LocalChannel => {
  const { machine } = replica
  const { config, owner } = node
  const local: LocalState = {
    read: (f, options) => Effect.mapError(node.readForCaller(replica, f, options?.consistency), fromReason),
    ...LocalSubscribers.make(node, replica),
    view: replica.view,
    isRetry: (command, caller) => replica.keys.has(Envelope.parse(command).key, caller),
    apisDiffer: node.releases.apisDiffer
  }
  const channel: LocalChannel = {
    sendCommand: (command, options) =>
      Effect.map(sendWithoutSession(node, machine, command, options?.failFast), ({ reply }) => reply),
    sendRecord: (record) => {
      // A new session gets its limits from this node's configuration.
      const payload = SessionRecord.encode(record._tag === "Open" ? SessionRecord.makeOpen(config) : record)
      // Closing a session is not worth waiting for a quorum, because it expires anyway.
      const failFast = record._tag === "Close"
      return Effect.mapBoth(checkAndRoute(node, machine, Kind.Session, payload, failFast), {
        onFailure: fromReason,
        onSuccess: toSessionAnswer
      })
    },
    query: makeQuery(machine, local, node),
    subscribe: ({ onOpen, request }) =>
      Stream.unwrap(
        Effect.map(Effect.try({ try: request, catch: invalidQuery }), (bytes) =>
          openStream(streams, node.subscribeTo(replica), bytes, onOpen)
        )
      ),
    local: () => local,
    attributes: () => ({ "raft.group": owner.groupId, "raft.node": owner.nodeId })
  }
  if (replica !== node.migrationGate.pending) return channel
  return delayStreams(channel, Effect.mapError(node.migrationGate.wait, fromReason))
}

/**
 * Makes new streams and live queries run `wait` first. The handlers of a SQL machine are written for the
 * schema after all migrations of this binary, so nothing may call them until those have been applied. Reads
 * and commands need no wrapper, because they wait in `readForCaller` and `checkAndRoute`.
 */
const delayStreams = (channel: LocalChannel, wait: Effect.Effect<void, RaftError>): LocalChannel => {
  const local: LocalState = {
    ...channel.local(),
    follow: (query, caller) => Stream.unwrap(Effect.as(wait, channel.local().follow(query, caller))),
    followSet: (options, caller) => Stream.unwrap(Effect.as(wait, channel.local().followSet(options, caller)))
  }
  return {
    ...channel,
    subscribe: (options) => Stream.unwrap(Effect.as(wait, channel.subscribe(options))),
    local: () => local
  }
}

/**
 * Checks an entry, routes it to the leader, and waits until it is applied. If the entry must first wait for
 * migrations or for a new version of the state machine, this function starts over after the wait.
 *
 * With `failFast`, it fails as soon as the cluster is unavailable, instead of waiting for a quorum.
 */
const checkAndRoute = (
  node: RunningNode,
  machine: Machine,
  kind: ProposalKind,
  payload: Uint8Array,
  failFast = false
): Effect.Effect<Proposals.Applied<Reply | Uint8Array>, SpecificReason> =>
  Effect.suspend(() => {
    // A stopped node skips this, so that the call fails with the reason for the stop.
    if (failFast && node.stopped() === undefined)
      return node.reachability.failFast(checkAndRoute(node, machine, kind, payload))

    const { pending: migrating, wait: awaitMigrations } = node.migrationGate
    if (migrating?.machine.id === machine.id)
      return Effect.andThen(awaitMigrations, checkAndRoute(node, machine, kind, payload))

    const checked = node.check({ kind, machine: machine.id, payload })
    const isRefused = "_tag" in checked
    if (!isRefused) return Proposals.routeToLeader(node, checked)

    // `awaitVersion` fails with the refusal, unless the command needs a version that is about to become
    // active.
    const awaitSwitch = awaitVersion(node, node.replicas.get(machine.id)!, checked)
    return Effect.andThen(awaitSwitch, checkAndRoute(node, machine, kind, payload))
  })

/**
 * Proposes a command without a session, and returns the encoded reply with the command's log index. If the
 * command was forwarded, the leader has already encoded the reply. Otherwise it is encoded here, so that a
 * reply that violates its Schema fails the call no matter which node leads.
 */
export const sendWithoutSession = (
  node: RunningNode,
  machine: Machine,
  command: Uint8Array,
  failFast?: boolean
): Effect.Effect<{ readonly index: LogIndex; readonly reply: Uint8Array }, RaftError> =>
  Effect.matchEffect(checkAndRoute(node, machine, "Command", command, failFast), {
    onFailure: (reason) => Effect.fail(fromReason(reason)),
    onSuccess: (applied) => {
      const reply = encodeApplied(machine, applied)
      return reply instanceof Uint8Array
        ? Effect.succeed({ index: applied.index, reply })
        : Effect.fail(fromReason(reply))
    }
  })

/**
 * Makes the channel's `query`, which reads the state in this process. A query has the same size limit as that
 * of a remote client.
 */
const makeQuery =
  (
    machine: Machine,
    { read }: LocalState,
    { config: { maxCommandBytes }, finishSlowQuery }: RunningNode
  ): LocalChannel["query"] =>
  (query, options, caller) => {
    if (query.byteLength > maxCommandBytes)
      return Effect.fail(
        invalidQuery(
          `it takes ${query.byteLength} bytes; at most ${maxCommandBytes} are allowed (maxCommandBytes)`
        )
      )
    // If the caller uses the same definition as the node, the answer need not be encoded.
    const ask = options?.definition === machine.definition ? MachineReads.askInProcess : MachineReads.ask
    const answer = (applied: AppliedState): Effect.Effect<Answer, RaftError> => {
      try {
        return Effect.succeed(ask(machine, applied, query, caller))
      } catch (cause) {
        if (!(cause instanceof SlowQuery)) return Effect.fail(invalidQuery(cause))
        // A SQL query that would block the event loop has given up its first run, and is finished
        // asynchronously.
        return Effect.mapError(
          finishSlowQuery(cause, (view) => ask(machine, view, query, caller)),
          fromReason
        )
      }
    }
    return Effect.flatten(read(answer, options))
  }

/** A stream's initial credit: how many bytes of items are buffered before its consumer asks for them. */
const windowBytes = 64 * 1024

/**
 * Each local stream has a connection of its own, so all can have the same id. It also means that
 * `maxClientStreams`, which applies to each connection, does not limit their number.
 */
const streamId = 1

/**
 * Opens a stream by playing the part of a remote client of `ClientStreams`: it sends a `Subscribe` request,
 * queues the items that come back, and grants new credit for those that the consumer takes.
 */
const openStream = (
  streams: ClientStreams,
  subscribe: Subscribe,
  request: Uint8Array,
  onOpen: OnOpen | undefined
): Stream.Stream<Uint8Array, RaftError> =>
  Stream.suspend(() => {
    /** Set by `connect`, and so before the first item arrives. */
    let connection: ConnectionStreams

    const connect = (queue: Queue.Enqueue<Uint8Array, RaftError | Cause.Done>): void => {
      const onAnswer = (answer: ClientAnswer): void => {
        if (answer._tag === "Item") Queue.offerUnsafe(queue, answer.bytes)
        else if (answer._tag === "End") Queue.failCauseUnsafe(queue, Cause.fail(fromReason(answer.reason)))
      }
      connection = streams.accept({ answer: onAnswer }, subscribe)
      connection.take({ _tag: "Subscribe", id: streamId, creditBytes: windowBytes, request })
      onOpen?.((update) => connection.take({ _tag: "Update", id: streamId, request: update }))
    }

    return Stream.callback<Uint8Array, RaftError>((queue) =>
      Effect.acquireRelease(
        Effect.sync(() => connect(queue)),
        () => Effect.sync(() => connection.closeAll())
      )
    ).pipe(
      // The consumer is taking these items, which makes room for as many bytes again.
      Stream.mapArray((items) => {
        const creditBytes = items.reduce((total, item) => total + creditOf(item), 0)
        connection.take({ _tag: "Credit", id: streamId, creditBytes })
        return items
      })
    )
  })
