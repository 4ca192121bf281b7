/**
 * Opens the subscription that an encoded request asks for: a live query, a set of them, a stream, or the
 * whole state.
 */
import * as Envelope from "../model/Envelope.ts"
import * as Sender from "../model/Sender.ts"
import type { Subscribe, Subscription } from "../model/Handler.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { LiveQueries } from "./LiveQueries.ts"
import type * as QuerySets from "./QuerySets.ts"
import * as RemoteQuerySet from "./RemoteQuerySet.ts"
import * as RemoteState from "./RemoteState.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { Caller } from "../../../Caller.ts"
import type { ApiMismatch } from "../../../RaftError.ts"
import type { AfterBarrier } from "./FirstAnswers.ts"

/** The state that is subscribed to. */
interface Source {
  readonly machine: Machine
  readonly view: () => AppliedState
  readonly liveQueries: () => LiveQueries
  readonly checkRemoved: () => Error | undefined
}

/** What live queries need from a running node. */
export interface LiveQueryHost {
  /** A query that needs another release is refused, so that its client asks another node. */
  readonly checkRelease: (query: Uint8Array) => ApiMismatch | undefined
  readonly afterBarrier: AfterBarrier
  readonly openQuerySet: QuerySets.Open
}

/** For a state that is computed without a node, as the simulator does to check the items of a stream. */
const withoutNode: LiveQueryHost = {
  checkRelease: () => undefined,
  afterBarrier: (answers) => answers,
  openQuerySet: () => {
    throw new Error("only a running node serves query sets")
  }
}

/**
 * The result throws if a request is invalid.
 *
 * After a lost connection a client subscribes again at any node. The request for a stream says which items it
 * has seen. If this node has not applied those yet, the subscription has no item until it has.
 */
export const make =
  (source: Source, { afterBarrier, checkRelease, openQuerySet } = withoutNode): Subscribe =>
  (bytes, onReady, maxItemBytes = Infinity) => {
    const { machine } = source
    const applied = source.view()
    const { body, caller } = Envelope.parse(bytes)
    const request = RemoteStreams.request.decode(body)
    switch (request._tag) {
      case "Answers": {
        const mismatch = checkRelease(request.query)
        if (mismatch !== undefined) throw mismatch
        const answers = untilRemoved(source, source.liveQueries().follow(request.query, caller, onReady))
        return afterBarrier(answers, onReady)
      }
      case "QuerySet": {
        const set = openQuerySet(request.after, caller, onReady)
        return RemoteQuerySet.serve(set, { checkExact: checkRelease, maxItemBytes, onReady })
      }
      case "Stream":
        return whileAuthorized(source, caller, request.payload, (authorized) =>
          Versions.openStream(machine, applied.current, request.payload, onReady, { caller: authorized })
        )
      case "State":
        return whileAuthorized(source, caller, undefined, () =>
          RemoteState.openState(applied, machine, request.index, onReady)
        )
    }
  }

/** Checks the caller's access to a stream, or without one to the whole state, now and before each item. */
const whileAuthorized = (
  source: Source,
  caller: Caller | undefined,
  stream: Uint8Array | undefined,
  open: (authorized: Caller) => Subscription
): Subscription => {
  if (caller === undefined) return untilRemoved(source, open(Sender.anonymousOperator))
  const { machine } = source
  const method = stream && machine.stream.decode(stream)
  const check = () => Authorization.authorizeOrThrow(machine, source.view().current, caller, method)
  return untilRemoved(source, checkingEach(open(check()), check))
}

const untilRemoved = ({ checkRemoved, machine }: Source, subscription: Subscription): Subscription =>
  checkingEach(subscription, () => {
    if (checkRemoved() !== undefined) throw new Error(`the state machine ${machine.name} was removed`)
  })

const checkingEach = (subscription: Subscription, check: () => unknown): Subscription => ({
  next: () => {
    check()
    return subscription.next()
  },
  close: () => subscription.close()
})
