/**
 * Serves the encoded queries and subscriptions of callers from the applied state, after checking their
 * access.
 */
import * as Envelope from "../model/Envelope.ts"
import * as Sender from "../model/Sender.ts"
import type { Subscribe, Subscription, Tagged } from "../model/Handler.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { LiveQueries } from "./LiveQueries.ts"
import type * as QuerySets from "./QuerySets.ts"
import * as RemoteQuerySet from "./RemoteQuerySet.ts"
import * as RemoteState from "./RemoteState.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import { type Machine, stateQuery } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { Caller } from "../../../Caller.ts"
import type { ApiMismatch } from "../../../RaftError.ts"
import type { AfterCatchUp } from "./FirstAnswers.ts"
import type { QueryMeta } from "../model/ApplyMeta.ts"

/** Throws if the query is invalid, and `AccessDenied` or `Forbidden` if the caller may not ask it. */
const withAuthorization =
  <A>(answer: (machine: Machine, applied: AppliedState, asked: Tagged, meta: QueryMeta) => A) =>
  (machine: Machine, applied: AppliedState, query: Uint8Array, caller?: Caller): A => {
    const asked = machine.query.decode(query)
    return applied.measure(asked._tag, () => {
      const forbidden = caller?.role && Authorization.checkQueryRole(caller.role, asked)
      if (forbidden !== undefined) throw forbidden
      const meta = { caller: Authorization.authorizeOrThrow(machine, applied.current, caller, asked) }
      return answer(machine, applied, asked, meta)
    })
  }

/** Returns the encoded answer to an encoded query. */
export const ask = withAuthorization((machine, applied, asked, meta) =>
  asked._tag === stateQuery
    ? RemoteState.firstItem(applied, machine)
    : Versions.answer(machine, applied.current, asked, meta)
)

/** Like {@link ask}, for a method of `machine` itself in this process, which needs no bytes. */
export const askInProcess = withAuthorization((machine, { current }, asked, meta) =>
  current.version === machine.version
    ? machine.copyAnswer(asked._tag, machine.runQuery(current.state, asked, meta))
    : machine.decodeAnswer(asked._tag, Versions.answer(machine, current, asked, meta))
)

/** What the subscriptions to a running node need beyond its state. */
export interface LiveQueryHost {
  readonly machine: Machine
  readonly checkExact: (machine: Machine, kind: "query", bytes: Uint8Array) => ApiMismatch | undefined
  readonly afterCatchUp: AfterCatchUp
  readonly openQuerySet: QuerySets.Open
}

/**
 * Adds query sets to `open`, and the checks of live queries. One that needs another release is refused, so
 * that its client asks another node. Any other waits for a linearizable read.
 */
export const withLiveQueries =
  ({ afterCatchUp, machine, openQuerySet, ...host }: LiveQueryHost, open: Subscribe): Subscribe =>
  (bytes, onReady, maxItemBytes = Infinity) => {
    const { body, caller } = Envelope.parse(bytes)
    const request = RemoteStreams.request.decode(body)
    const checkExact = (query: Uint8Array) =>
      machine.isDatabase ? host.checkExact(machine, "query", query) : undefined
    if (request._tag === "QuerySet") {
      const set = openQuerySet(request.after, caller, onReady)
      return RemoteQuerySet.serve(set, { checkExact, maxItemBytes, onReady })
    }
    if (request._tag !== "Answers") return open(bytes, onReady)
    const mismatch = checkExact(request.query)
    if (mismatch !== undefined) throw mismatch
    return afterCatchUp(open(bytes, onReady), onReady)
  }

/**
 * Opens a subscription. Throws if its request is invalid.
 *
 * After a lost connection a client subscribes again at any node. The request for a stream says which items it
 * has seen. If this node has not applied those yet, the subscription has no item until it has.
 */
export const subscribe = (
  machine: Machine,
  applied: AppliedState,
  liveQueries: LiveQueries,
  bytes: Uint8Array,
  onReady: () => void
): Subscription => {
  const { body, caller } = Envelope.parse(bytes)
  const request = RemoteStreams.request.decode(body)
  if (request._tag === "Answers") return liveQueries.follow(request.query, caller, onReady)
  if (request._tag === "QuerySet") throw new Error("only a running node serves query sets")
  const open = (authorized: Caller) =>
    request._tag === "Stream"
      ? Versions.openStream(machine, applied.current, request.payload, onReady, { caller: authorized })
      : RemoteState.openState(applied, machine, request.index, onReady)
  if (caller === undefined) return open(Sender.anonymousOperator)
  const method = request._tag === "Stream" ? machine.stream.decode(request.payload) : undefined
  const check = () => Authorization.authorizeOrThrow(machine, applied.current, caller, method)
  const subscription = open(check())
  return {
    next: () => {
      check()
      return subscription.next()
    },
    close: () => subscription.close()
  }
}
