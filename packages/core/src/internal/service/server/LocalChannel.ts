/**
 * The channel to the node of this process. Its commands pass the same check as those of remote clients, but a
 * node that does not lead forwards them. Its subscriptions are served like theirs, in the same slices.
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
import { creditOf } from "../ports/RaftClientTransport.ts"
import { fromReason, type RaftError, type SpecificReason } from "../../../RaftError.ts"
import type { Reply } from "../../machines/sessions/EntryResult.ts"
import type { NodeChannel } from "../../machines/sessions/Session.ts"
import * as SessionRecord from "../../machines/sessions/SessionRecord.ts"
import { awaitVersion } from "./AwaitVersion.ts"
import type { ClientStreams, ConnectionStreams } from "./ClientStreams.ts"
import * as LocalSubscribers from "./LocalSubscribers.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import * as MachineReads from "../../machines/host/MachineReads.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import { Kind } from "../../machines/model/EntryKinds.ts"

export interface LocalChannel extends NodeChannel {
  /** With a `caller`, the state machine's rules decide whether it may ask. */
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
      const payload = SessionRecord.encode(record._tag === "Open" ? SessionRecord.makeOpen(config) : record)
      return Effect.mapBoth(checkAndRoute(node, machine, Kind.Session, payload, record._tag === "Close"), {
        onFailure: fromReason,
        onSuccess: toSessionAnswer
      })
    },
    query: makeQuery(machine, local, node),
    subscribe: ({ onOpen, request }) =>
      Stream.unwrap(
        Effect.map(Effect.try({ try: request, catch: invalidQuery }), (bytes) =>
          subscribe(streams, node.subscribeTo(replica), bytes, onOpen)
        )
      ),
    local: () => local,
    attributes: () => ({ "raft.group": owner.groupId, "raft.node": owner.nodeId })
  }
  return replica === node.migrationGate.pending
    ? afterMigrations(channel, Effect.mapError(node.migrationGate.wait, fromReason))
    : channel
}

/**
 * Lets streams wait for the migrations of this binary. Reads wait in `readForCaller`, and commands in
 * `checkAndRoute`.
 */
const afterMigrations = (channel: LocalChannel, wait: Effect.Effect<void, RaftError>): LocalChannel => {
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
 * Checks an entry, after waiting for the migrations or the version that it needs, and routes it to the
 * leader.
 */
const checkAndRoute = (
  node: RunningNode,
  machine: Machine,
  kind: ProposalKind,
  payload: Uint8Array,
  failFast = false
): Effect.Effect<Proposals.Applied<Reply | Uint8Array>, SpecificReason> =>
  Effect.suspend(() => {
    if (failFast && node.stopped() === undefined)
      return node.reachability.failFast(checkAndRoute(node, machine, kind, payload))
    const { pending, wait } = node.migrationGate
    if (pending?.machine.id === machine.id)
      return Effect.andThen(wait, checkAndRoute(node, machine, kind, payload))
    const checked = node.check({ kind, machine: machine.id, payload })
    if (!("_tag" in checked)) return Proposals.routeToLeader(node, checked)
    const switched = awaitVersion(node, node.replicas.get(machine.id)!, checked)
    return Effect.andThen(switched, checkAndRoute(node, machine, kind, payload))
  })

/**
 * Proposes a command without a session, and returns the reply with its index. A forwarded reply arrives
 * encoded. A local one is encoded too, so that a reply that violates its Schema fails the call on every
 * node.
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

/** Answers queries from a state in this process, with the size limit that a remote client has. */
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
    const ask = options?.definition === machine.definition ? MachineReads.askInProcess : MachineReads.ask
    const answer = (applied: AppliedState): Effect.Effect<Answer, RaftError> => {
      try {
        return Effect.succeed(ask(machine, applied, query, caller))
      } catch (cause) {
        if (!(cause instanceof SlowQuery)) return Effect.fail(invalidQuery(cause))
        return Effect.mapError(
          finishSlowQuery(cause, (view) => ask(machine, view, query, caller)),
          fromReason
        )
      }
    }
    return Effect.flatten(read(answer, options))
  }

/** How much is taken from the state machine before the consumer asks for it. */
const windowBytes = 64 * 1024

/** Each has a connection of its own, so the number of streams is not limited. */
const id = 1

const subscribe = (
  streams: ClientStreams,
  open: Subscribe,
  request: Uint8Array,
  onOpen: OnOpen | undefined
): Stream.Stream<Uint8Array, RaftError> =>
  Stream.suspend(() => {
    let connection: ConnectionStreams
    return Stream.callback<Uint8Array, RaftError>((queue) =>
      Effect.acquireRelease(
        Effect.sync(() => {
          connection = streams.accept(
            {
              answer: (answer) => {
                if (answer._tag === "Item") Queue.offerUnsafe(queue, answer.bytes)
                else if (answer._tag === "End")
                  Queue.failCauseUnsafe(queue, Cause.fail(fromReason(answer.reason)))
              }
            },
            open
          )
          connection.take({ _tag: "Subscribe", id, creditBytes: windowBytes, request })
          onOpen?.((update) => connection.take({ _tag: "Update", id, request: update }))
        }),
        () => Effect.sync(() => connection.closeAll())
      )
    ).pipe(
      Stream.mapArray((items) => {
        const creditBytes = items.reduce((total, item) => total + creditOf(item), 0)
        connection.take({ _tag: "Credit", id, creditBytes })
        return items
      })
    )
  })
