/**
 * The live queries of one machine on a node, for subscribers in this process and in remote clients.
 *
 * All subscribers with the same payload share one run and its encoded answer, unless it reads the caller: then each caller has its own.
 * Whether a caller may ask is a computation of its own, which is shared and kept current in the same way. A computation
 * runs again (`refresh`) only after something that it has read was written, and only if a subscriber waits for it or
 * asks. Nothing is queued for a subscriber: it is woken once, and takes the latest answer when it is ready.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Hex from "effect/encoding/Hex"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import { withoutStack } from "../../util/ErrorText.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"
import type { Subscription, Tagged } from "../model/Handler.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { Structure } from "../definition/Definition.ts"
import { isBuiltIn, type Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { Sender } from "../model/Sender.ts"
import type { Overloaded, RaftErrorReason } from "../../../RaftError.ts"
import { KeptAnswers } from "./KeptAnswers.ts"

export interface LiveQueries {
  /**
   * Follows an encoded query; throws if it is invalid. `next` returns the current answer unless that equals the one
   * before, and throws if the query does, the caller may not ask it, or the answer exceeds `KeptAnswers`.
   * `onReady` is as in `Subscribe`.
   */
  readonly follow: (query: Uint8Array, caller: Sender | undefined, onReady: () => void) => Subscription
  /** The fiber that runs the queries again after a change, each through `read`. It ends when that fails. */
  readonly run: (read: <A>(f: () => A) => Effect.Effect<A, RaftErrorReason>) => Effect.Effect<void>
  /** How often each query has run for subscribers, by its name. */
  readonly runs: ReadonlyMap<string, number>
  /** The machine was removed, so `read` fails from now on. */
  readonly onRemoved: () => void
}

/** A query with its payload, or the check whether one caller may ask it. */
interface Computation {
  readonly key: string
  readonly compute: (at: StateAt<unknown>) => Uint8Array
  subscribers: number
  /** The subscribers that have taken `result`, and are to be woken when it differs. */
  readonly waiting: Set<() => void>
  result?: Result.Result<Uint8Array, unknown> | undefined
  /** Set as long as `result` is current. */
  stopTracking?: (() => void) | undefined
}

/** The result of an access check that has passed. */
const allowed = new Uint8Array()

/** The result of a shared run that has asked for the caller. It is compared by identity. */
const dependsOnCaller = new Uint8Array()

const answerOf = ({ result }: Computation): Uint8Array | undefined => {
  const bytes = result && Result.getOrUndefined(result)
  return bytes === allowed || bytes === dependsOnCaller ? undefined : bytes
}

/** The shared run never learns a caller, so neither its answer nor its exception can leak one's data to another. */
const answerForAll = (machine: Machine, at: StateAt<unknown>, asked: Tagged): Uint8Array => {
  let hasReadCaller = false
  const meta = {
    get caller(): never {
      hasReadCaller = true
      throw new Error("this run is shared by all callers; the query runs again for each")
    }
  }
  const answer = Result.try(() => Versions.answer(machine, at, asked, meta))
  return hasReadCaller ? dependsOnCaller : Result.getOrThrow(answer)
}

export const make = (machine: Machine, applied: AppliedState, kept = new KeptAnswers()): LiveQueries => {
  const { trackReads } = machine.definition.state as Partial<Structure<unknown>>
  const computations = new Map<string, Computation>()
  const changed = Latch.makeUnsafe(false)
  /** The current computations of which it is unknown what they have read, so that every change outdates them. */
  const untracked = new Set<Computation>()
  /** The computations that have become outdated since the last round of `run`. */
  const outdated = new Set<Computation>()
  /** The last state that `noticeChange` has seen, while there are computations. */
  let noticed: StateAt<unknown> | undefined
  const runs = new Map<string, number>()
  let stopListening = constVoid

  const acquire = (key: string, compute: Computation["compute"]): Computation => {
    if (computations.size === 0) stopListening = applied.onChange(onChange)
    const computation = computations.get(key) ?? { key, compute, subscribers: 0, waiting: new Set() }
    computations.set(key, computation)
    computation.subscribers += 1
    return computation
  }

  const release = (computation: Computation): void => {
    computation.subscribers -= 1
    const answer = answerOf(computation)
    if (answer !== undefined && !kept.has(answer) && computation.waiting.size === 0) {
      // The remaining subscribers are behind, so nobody's limit would cover this answer.
      invalidate(computation)
      computation.result = undefined
    }
    if (computation.subscribers > 0) return
    invalidate(computation)
    outdated.delete(computation)
    computations.delete(computation.key)
    if (computations.size > 0) return
    stopListening()
    noticed = undefined
  }

  const invalidate = (computation: Computation): void => {
    computation.stopTracking?.()
    computation.stopTracking = undefined
    outdated.add(computation)
  }

  /** Invalidates what `trackReads` does not report. That follows one state, and ends when the state is replaced. */
  const noticeChange = (): void => {
    const { current } = applied
    if (noticed === current) return
    const isReplaced =
      trackReads !== undefined && (noticed?.state !== current.state || noticed?.version !== current.version)
    noticed = current
    for (const computation of isReplaced ? computations.values() : untracked) invalidate(computation)
  }

  const onChange = (): void => {
    noticeChange()
    if (outdated.size > 0) changed.openUnsafe()
  }

  // These two are outside of `refresh`, so that their closures do not keep an earlier state or answer in memory.
  const makeInvalidate = (computation: Computation) => () => invalidate(computation)
  const trackEveryChange = (computation: Computation) => {
    untracked.add(computation)
    return () => void untracked.delete(computation)
  }

  const countRun = ({ _tag }: Tagged): void => void runs.set(_tag, (runs.get(_tag) ?? 0) + 1)

  const wake = ({ waiting }: Computation): void => {
    const subscribers = Array.from(waiting)
    waiting.clear()
    for (const onReady of subscribers) onReady()
  }

  /** Runs the computation again if its result is outdated, and wakes its subscribers if the new result differs. */
  const refresh = (computation: Computation): Result.Result<Uint8Array, unknown> => {
    noticeChange()
    if (computation.stopTracking !== undefined) return computation.result!
    const at = applied.current
    const before = computation.result && Result.getOrUndefined(computation.result)
    const result = Result.try(() => {
      let bytes!: Uint8Array
      const run = () => void (bytes = computation.compute(at))
      // Before the switch to this version, a query may read a migrated copy instead of the state.
      if (trackReads !== undefined && at.version === machine.version)
        computation.stopTracking = trackReads(at.state, run, makeInvalidate(computation))
      else run()
      const areAnswers = before !== undefined && before !== dependsOnCaller && bytes !== dependsOnCaller
      return areAnswers && Bytes.Equivalence(before, bytes) ? before : bytes
    })
    computation.result = result
    computation.stopTracking ??= trackEveryChange(computation)
    outdated.delete(computation)
    if (Result.isFailure(result) || result.success !== before) wake(computation)
    return result
  }

  const follow: LiveQueries["follow"] = (query, caller, onReady) => {
    const asked = machine.query.decode(query)
    // The request for a subscription does not carry the role of its caller.
    if (isBuiltIn(asked._tag))
      throw withoutStack(new Error(`${asked._tag} cannot be a live query; call it as an ordinary query`))
    const key = Hex.encode(query)
    const callerKey = JSON.stringify([key, caller?.kind, caller?.id, caller?.via])
    const admit = (at: StateAt<unknown>) => Authorization.admitOrThrow(machine, at, caller, asked)
    const permission =
      caller &&
      acquire(`allow ${callerKey}`, (at) => {
        admit(at)
        return allowed
      })
    const shared = acquire(key, (at) => {
      countRun(asked)
      return applied.measure(asked._tag, () => answerForAll(machine, at, asked))
    })
    let personal: Computation | undefined
    /** The answer that the subscriber has taken, and a newer one for which it was woken. Both count for its caller. */
    const held: { last?: Uint8Array | undefined; next?: Uint8Array | undefined } = {}
    let refusal: Overloaded | undefined
    let isClosed = false

    /** At the limit the subscription ends at once, because a subscriber that does not read would never close it. */
    const hold = (slot: keyof typeof held, answer: Uint8Array | undefined): void => {
      if (held[slot] === answer) return
      if (held[slot] !== undefined) kept.release(caller, held[slot])
      refusal ??= answer && kept.keep(caller, answer)
      held[slot] = refusal === undefined ? answer : undefined
      if (refusal !== undefined) close()
    }
    const close = (): void => {
      if (isClosed) return
      isClosed = true
      hold("last", undefined)
      hold("next", undefined)
      for (const computation of [permission, shared, personal]) {
        if (computation === undefined) continue
        computation.waiting.delete(listener)
        release(computation)
      }
    }
    const listener = (): void => {
      if (isClosed) return
      hold("next", answerOf(shared) ?? (personal && answerOf(personal)))
      onReady()
    }
    const take = (computation: Computation): Uint8Array => {
      if (refusal !== undefined) throw refusal
      computation.waiting.delete(listener)
      const value = Result.getOrThrow(refresh(computation))
      computation.waiting.add(listener)
      return value
    }
    return {
      next: () => {
        if (permission !== undefined) take(permission)
        let latest = take(shared)
        if (latest === dependsOnCaller) {
          personal ??= acquire(callerKey, (at) => {
            countRun(asked)
            return applied.measure(asked._tag, () =>
              Versions.answer(machine, at, asked, { caller: admit(at) })
            )
          })
          latest = take(personal)
        } else personal?.waiting.delete(listener)
        const isSame = held.last !== undefined && Bytes.Equivalence(held.last, latest)
        hold("next", undefined)
        hold("last", latest)
        if (refusal !== undefined) throw refusal
        return isSame ? undefined : latest
      },
      close
    }
  }

  const takeOutdated = (): ReadonlyArray<Computation> => {
    const taken = Array.from(outdated)
    outdated.clear()
    return taken
  }

  const run: LiveQueries["run"] = (read) =>
    Effect.gen(function* () {
      yield* changed.await
      // The latch resumes this fiber within the command. One round is enough for the applier's whole batch.
      yield* Effect.yieldNow
      yield* changed.close
      // The last subscriber may leave while `read` waits. Nothing would end the tracking of a run after that.
      for (const computation of yield* read(takeOutdated))
        yield* read(() => {
          if (computation.waiting.size > 0) refresh(computation)
        })
    }).pipe(
      Effect.forever({ disableYield: true }),
      // The node has stopped, or the machine was removed. Each subscriber gets that error from its own read.
      Effect.catch(() => Effect.sync(() => computations.forEach(wake)))
    )

  return { follow, run, runs, onRemoved: () => void changed.openUnsafe() }
}
