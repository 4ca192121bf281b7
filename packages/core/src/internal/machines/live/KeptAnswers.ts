/**
 * Bounds the bytes of the answers that the live queries of a node keep, for each caller and in all.
 *
 * A limit on the number of subscriptions does not do that: a short payload can ask for megabytes, and each
 * different payload has its own copy. Subscribers that share an answer hold the same array, which counts
 * once.
 */
import type * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Caller } from "../../../Caller.ts"
import { Overloaded } from "../../../RaftError.ts"
import * as BoundedLog from "../../util/BoundedLog.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"

/** Shares of the node's limit. Anonymous callers cannot be told apart, so they have one together. */
const shares = { caller: 1 / 8, anonymous: 1 / 2 }

/**
 * The last part of the limit is only for callers who keep little, so that a few accounts cannot take it from
 * ordinary pages.
 */
const reserve = { share: 1 / 4, sharePerCaller: 1 / 256 }

/** A set of answers, in which each stays until it was removed as often as it was added. */
class Answers {
  bytes = 0
  readonly counts = new Map<Uint8Array, number>()

  bytesWith(answer: Uint8Array): number {
    return this.bytes + (this.counts.has(answer) ? 0 : answer.byteLength)
  }

  add(answer: Uint8Array): void {
    this.bytes = this.bytesWith(answer)
    this.counts.set(answer, (this.counts.get(answer) ?? 0) + 1)
  }

  remove(answer: Uint8Array): void {
    const count = this.counts.get(answer)!
    if (count > 1) return void this.counts.set(answer, count - 1)
    this.counts.delete(answer)
    this.bytes -= answer.byteLength
  }
}

const toKey = (caller: Caller | undefined): string =>
  caller === undefined ? "" : caller.id === null ? caller.kind : `${caller.kind} ${caller.id}`

export class KeptAnswers {
  private readonly maxBytes: number
  private readonly onRefused: (reason: Overloaded) => void
  private readonly all = new Answers()
  private readonly byCaller = new Map<string, Answers>()

  constructor(maxBytes = Infinity, onRefused: (reason: Overloaded) => void = () => {}) {
    this.maxBytes = maxBytes
    this.onRefused = onRefused
  }

  has(answer: Uint8Array): boolean {
    return this.all.counts.has(answer)
  }

  /**
   * Counts an answer, or returns why it must not be kept. Without a `caller`, only the node's limit applies.
   */
  keep(caller: Caller | undefined, answer: Uint8Array): Overloaded | undefined {
    const own = this.byCaller.get(toKey(caller)) ?? new Answers()
    const reason = this.check(caller, own.bytesWith(answer), answer)
    if (reason !== undefined) {
      this.onRefused(reason)
      return reason
    }
    this.byCaller.set(toKey(caller), own)
    own.add(answer)
    this.all.add(answer)
    return undefined
  }

  release(caller: Caller | undefined, answer: Uint8Array): void {
    const own = this.byCaller.get(toKey(caller))!
    own.remove(answer)
    this.all.remove(answer)
    if (own.counts.size === 0) this.byCaller.delete(toKey(caller))
  }

  private check(caller: Caller | undefined, ownBytes: number, answer: Uint8Array): Overloaded | undefined {
    const { maxBytes } = this
    const limit = Math.floor(maxBytes * (caller?.id === null ? shares.anonymous : shares.caller))
    if (caller !== undefined && ownBytes > limit)
      return new Overloaded({ kind: "CallerQuota", bound: "liveQueryBytesPerCaller", limit })
    const availableBytes =
      ownBytes <= reserve.sharePerCaller * maxBytes ? maxBytes : (1 - reserve.share) * maxBytes
    return this.has(answer) || this.all.bytesWith(answer) <= availableBytes
      ? undefined
      : new Overloaded({ bound: "maxLiveQueryBytes", limit: maxBytes })
  }
}

/** The limit of a node. It counts each refusal, and warns at most once a minute. */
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
