/**
 * Limits the memory that the answers of live queries take on a node, in total (`maxLiveQueryBytes`) and for
 * each caller. `LiveQueries.ts` reports each answer that a subscriber holds, and ends the subscription with
 * `Overloaded` if the answer is refused here.
 *
 * A limit on the number of subscriptions would not be enough: a short payload can ask for megabytes, and each
 * different payload has its own answer. Subscribers that share an answer hold the same array. It counts once
 * towards the total, and once towards the limit of each caller who holds it.
 */
import type * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Caller } from "../../../Caller.ts"
import { Overloaded } from "../../../RaftError.ts"
import * as BoundedLog from "../../util/BoundedLog.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"

/** The part of the node's limit that one caller with an id may use. */
const callerShare = 1 / 8

/**
 * Anonymous callers cannot be told apart, so all those of one kind count as one caller, with a larger share.
 */
const anonymousShare = 1 / 2

/**
 * This last part of the node's limit is reserved for _small callers_, whose answers take no more than
 * `smallCallerShare` of that limit. Otherwise eight accounts could use up all of it, and ordinary pages would
 * be refused.
 */
const reservedShare = 1 / 4
const smallCallerShare = 1 / 256

/** A set of answers with reference counts: an answer stays until it was removed as often as it was added. */
class AnswerSet {
  /** The total size of the answers, each counted once. */
  bytes = 0
  readonly counts = new Map<Uint8Array, number>()

  /** What `bytes` would be after adding `answer`. */
  bytesWith(answer: Uint8Array): number {
    return this.bytes + (this.counts.has(answer) ? 0 : answer.byteLength)
  }

  add(answer: Uint8Array): void {
    this.bytes = this.bytesWith(answer)
    this.counts.set(answer, (this.counts.get(answer) ?? 0) + 1)
  }

  remove(answer: Uint8Array): void {
    const count = this.counts.get(answer)!
    if (count > 1) {
      this.counts.set(answer, count - 1)
      return
    }
    this.counts.delete(answer)
    this.bytes -= answer.byteLength
  }
}

/** Callers with the same key share one limit. */
const toKey = (caller: Caller | undefined): string => {
  if (caller === undefined) return ""
  return caller.id === null ? caller.kind : `${caller.kind} ${caller.id}`
}

export class KeptAnswers {
  private readonly maxBytes: number
  private readonly onRefused: (reason: Overloaded) => void
  private readonly all = new AnswerSet()
  /** The answers of each caller who holds any, by `toKey`. */
  private readonly byCaller = new Map<string, AnswerSet>()

  constructor(maxBytes = Infinity, onRefused: (reason: Overloaded) => void = () => {}) {
    this.maxBytes = maxBytes
    this.onRefused = onRefused
  }

  /** Whether any subscriber holds this very array. */
  has(answer: Uint8Array): boolean {
    return this.all.counts.has(answer)
  }

  /**
   * Counts an answer that a subscriber wants to hold. If that would exceed a limit, it counts nothing, and
   * returns the reason. Without a `caller`, as for a subscriber in the node's own process, there is no limit
   * per caller.
   */
  keep(caller: Caller | undefined, answer: Uint8Array): Overloaded | undefined {
    const ofCaller = this.byCaller.get(toKey(caller)) ?? new AnswerSet()
    const callerBytes = ofCaller.bytesWith(answer)
    const reason = this.checkCallerLimit(caller, callerBytes) ?? this.checkNodeLimit(answer, callerBytes)
    if (reason !== undefined) {
      this.onRefused(reason)
      return reason
    }
    this.byCaller.set(toKey(caller), ofCaller)
    ofCaller.add(answer)
    this.all.add(answer)
    return undefined
  }

  /** Undoes one successful call of `keep` with the same arguments. */
  release(caller: Caller | undefined, answer: Uint8Array): void {
    const ofCaller = this.byCaller.get(toKey(caller))!
    ofCaller.remove(answer)
    this.all.remove(answer)
    if (ofCaller.counts.size === 0) this.byCaller.delete(toKey(caller))
  }

  /** Here and below, `callerBytes` is the size of all the caller's answers, including the new one. */
  private checkCallerLimit(caller: Caller | undefined, callerBytes: number): Overloaded | undefined {
    if (caller === undefined) return undefined
    const share = caller.id === null ? anonymousShare : callerShare
    const limit = Math.floor(this.maxBytes * share)
    if (callerBytes <= limit) return undefined
    return new Overloaded({ kind: "CallerQuota", bound: "liveQueryBytesPerCaller", limit })
  }

  private checkNodeLimit(answer: Uint8Array, callerBytes: number): Overloaded | undefined {
    // An answer that is already held takes no further memory.
    if (this.has(answer)) return undefined
    const { maxBytes } = this
    const isSmallCaller = callerBytes <= smallCallerShare * maxBytes
    const availableBytes = isSmallCaller ? maxBytes : (1 - reservedShare) * maxBytes
    if (this.all.bytesWith(answer) <= availableBytes) return undefined
    return new Overloaded({ bound: "maxLiveQueryBytes", limit: maxBytes })
  }
}

/**
 * Makes the instance that all state machines of a node share. It counts each refusal in a metric, and logs a
 * warning at most once a minute.
 */
export const make = (maxBytes: number, runFork: (effect: Effect.Effect<void>) => unknown): KeptAnswers => {
  const warn = BoundedLog.make("Warn", 1)
  return new KeptAnswers(maxBytes, ({ bound, limit }) => {
    runFork(Metric.update(MachineMetrics.liveQueriesRefused, 1))
    runFork(
      warn(
        "refused",
        `A live query was stopped because the answers cached for live queries have reached ${bound} (${limit}). Make the answers smaller, or raise maxLiveQueryBytes`
      )
    )
  })
}
