/**
 * Opens the subscription that a client's encoded request asks for (see `RemoteStreams.ts`): a live query, a
 * query set, a stream of the state machine's definition, or the whole state.
 * `service/server/ClientStreams.ts` then takes the items, and sends them to the client.
 *
 * A subscription fails by throwing, either when it is opened or from `next`. That happens, for example, if
 * its request is invalid, or if the state machine is removed.
 */
import * as Envelope from "../model/Envelope.ts"
import * as Sender from "../model/Sender.ts"
import type { Subscribe, Subscription } from "../model/Handler.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { LiveQueries } from "./LiveQueries.ts"
import type * as QuerySets from "./QuerySets.ts"
import * as QuerySetSender from "./QuerySetSender.ts"
import * as RemoteState from "./RemoteState.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { Caller } from "../../../Caller.ts"
import type { ApiMismatch } from "../../../RaftError.ts"
import type { AfterBarrier } from "./FirstAnswers.ts"

/** The parts of a `Replica` that subscriptions use. */
interface ReplicaView {
  readonly machine: Machine
  readonly view: () => AppliedState
  readonly liveQueries: () => LiveQueries
  /** Returns an error if the state machine has been removed. */
  readonly checkRemoved: () => Error | undefined
}

/** What live queries need from a running node. */
export interface LiveQueryHost {
  /**
   * Returns an error if the members run releases with different APIs, and this node cannot decode a SQL
   * machine's query exactly. The query is then refused, so that its client asks another node.
   */
  readonly checkRelease: (query: Uint8Array) => ApiMismatch | undefined
  readonly afterBarrier: AfterBarrier
  readonly openQuerySet: QuerySets.Open
}

/** For a replica that no node runs. The simulator uses one to check the items of a stream. */
const withoutNode: LiveQueryHost = {
  checkRelease: () => undefined,
  afterBarrier: (answers) => answers,
  openQuerySet: () => {
    throw new Error("only a running node serves query sets")
  }
}

/**
 * Returns the function that opens a subscription to `replica`.
 *
 * After a lost connection, a client subscribes again at any node, which may be behind the previous one. The
 * request for a stream says which items the client has seen. If this node has not applied those yet, the
 * subscription has no item until it has.
 */
export const make =
  (replica: ReplicaView, { afterBarrier, checkRelease, openQuerySet } = withoutNode): Subscribe =>
  (bytes, onReady, maxItemBytes = Infinity) => {
    const { machine } = replica
    const applied = replica.view()
    const { body, caller } = Envelope.parse(bytes)
    const request = RemoteStreams.request.decode(body)
    // Live queries and query sets check the caller's access themselves.
    switch (request._tag) {
      case "Answers": {
        const mismatch = checkRelease(request.query)
        if (mismatch !== undefined) throw mismatch
        const answers = untilRemoved(replica, replica.liveQueries().follow(request.query, caller, onReady))
        return afterBarrier(answers, onReady)
      }
      case "QuerySet": {
        const set = openQuerySet(request.after, caller, onReady)
        return QuerySetSender.serve(set, { checkExact: checkRelease, maxItemBytes, onReady })
      }
      case "Stream":
        return openWhileAuthorized(replica, caller, request.payload, (authorized) =>
          Versions.openStream(machine, applied.current, request.payload, onReady, { caller: authorized })
        )
      case "State":
        return openWhileAuthorized(replica, caller, undefined, () =>
          RemoteState.openState(applied, machine, request.index, onReady)
        )
    }
  }

/**
 * Opens a subscription that lasts while the caller has access and the state machine exists. The `allow` rules
 * read the state, so a later command can revoke the access. It is therefore checked again before each item.
 *
 * `encodedStream` is `undefined` for the whole state, which only an operator may read. A request that names
 * no `caller` counts as an operator's.
 */
const openWhileAuthorized = (
  replica: ReplicaView,
  caller: Caller | undefined,
  encodedStream: Uint8Array | undefined,
  open: (authorized: Caller) => Subscription
): Subscription => {
  if (caller === undefined) return untilRemoved(replica, open(Sender.anonymousOperator))
  const { machine } = replica
  const stream = encodedStream && machine.stream.decode(encodedStream)
  const authorizeOrThrow = () =>
    Authorization.authorizeOrThrow(machine, replica.view().current, caller, stream)
  const authorized = authorizeOrThrow()
  const subscription = checkBeforeEachItem(open(authorized), authorizeOrThrow)
  return untilRemoved(replica, subscription)
}

const untilRemoved = ({ checkRemoved, machine }: ReplicaView, subscription: Subscription): Subscription =>
  checkBeforeEachItem(subscription, () => {
    if (checkRemoved() !== undefined) throw new Error(`the state machine ${machine.name} was removed`)
  })

/** `check` throws to end the subscription. */
const checkBeforeEachItem = (subscription: Subscription, check: () => unknown): Subscription => ({
  next: () => {
    check()
    return subscription.next()
  },
  close: () => subscription.close()
})
