/**
 * The state of Effect's `RateLimiterStore`, with the arithmetic of Effect's stores and the log's time. A record expires when it
 * does not differ from a missing one any more.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as AdaptiveRate from "./AdaptiveRate.ts"
import { ExpiringRecords } from "./ExpiringRecords.ts"

const RateWindow = Schema.TaggedStruct("RateWindow", {
  key: Schema.String,
  count: Schema.Finite,
  /** The end of the window. */
  expiresMillis: Schema.Finite
})
type RateWindow = typeof RateWindow.Type

const TokenBucket = Schema.TaggedStruct("TokenBucket", {
  key: Schema.String,
  /** Negative if tokens were taken in advance. */
  tokens: Schema.Finite,
  /** Since when the next token is being refilled. */
  refillingMillis: Schema.Finite,
  /** When the bucket is full again. */
  expiresMillis: Schema.Finite
})
type TokenBucket = typeof TokenBucket.Type

export const RateLimit = Schema.Union([RateWindow, TokenBucket, AdaptiveRate.AdaptiveRate])
export type RateLimit = typeof RateLimit.Type

/** Numbers of this size stay finite in all calculations. */
const Tokens = Schema.Finite.check(Schema.isBetween({ minimum: -1e12, maximum: 1e12 }))
const Millis = Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1e15 }))
const RefillMillis = Schema.Finite.check(Schema.isGreaterThan(0), Schema.isLessThanOrEqualTo(1e15))

/** The payloads of the commands. */
export const WindowRequest = {
  key: Schema.String,
  tokens: Tokens,
  refillMillis: RefillMillis,
  limit: Schema.NullOr(Tokens)
}
export const BucketRequest = {
  key: Schema.String,
  tokens: Tokens,
  refillMillis: RefillMillis,
  limit: Tokens,
  allowOverflow: Schema.Boolean
}
export const AdaptiveRequest = { key: Schema.String, tokens: Tokens, fallbackWindowMillis: Millis }
export const RefusedRequest = {
  key: Schema.String,
  epoch: Schema.Natural,
  tokens: Tokens,
  retryAfterMillis: Millis
}

const maxBytes = 64 * 1024 * 1024

/** There are too many keys with a rate limit. Nothing was changed. */
export class RateLimitsFull extends Schema.TaggedError<RateLimitsFull>()("RateLimitsFull", {}) {
  override get message() {
    return `The keys of the rate limiter take ${maxBytes / 1024 / 1024} MiB, the largest size. A key is removed when its limit is reset, so use fewer keys or shorter windows`
  }
}

type Time = Pick<ApplyMeta, "timestampMillis">

export class RateLimits {
  private readonly all: ExpiringRecords<RateLimit>

  constructor(limitBytes = maxBytes) {
    this.all = new ExpiringRecords({
      maxBytes: limitBytes,
      keyOf: ({ _tag, key }) => idOf(_tag, key),
      bytesOf: ({ key }) => key.length
    })
  }

  records(): Iterable<RateLimit> {
    return this.all.records()
  }

  restore(limit: RateLimit): void {
    this.all.set(limit)
  }

  /**
   * Takes tokens from a window, and returns how many it has then given, and for how long it lasts. With a `limit`, the window
   * begins with the first token, and above the limit nothing is taken. Without one, each token makes the window longer.
   */
  takeFromWindow(
    options: Schema.Struct.Type<typeof WindowRequest>,
    { timestampMillis: now }: Time
  ): readonly [count: number, ttlMillis: number] | RateLimitsFull {
    const { key, limit, refillMillis, tokens } = options
    const window = this.find("RateWindow", key, now)
    const endMillis = window?.expiresMillis ?? now
    const count = (window?.count ?? 0) + tokens
    if (limit !== null && count > limit) return [count, endMillis - now]
    const isNew = window === undefined && tokens > 0
    const expiresMillis =
      limit === null ? endMillis + refillMillis * tokens : isNew ? now + refillMillis * limit : endMillis
    return this.put(RateWindow.make({ key, count, expiresMillis }), now) ?? [count, expiresMillis - now]
  }

  /**
   * Takes tokens from a bucket, and returns how many are left, and how long the next one has been refilled. If there are not
   * enough, the number is negative, and they are taken only with `allowOverflow`.
   */
  takeFromBucket(
    options: Schema.Struct.Type<typeof BucketRequest>,
    { timestampMillis: now }: Time
  ): readonly [remaining: number, elapsedMillis: number] | RateLimitsFull {
    const { allowOverflow, key, limit, refillMillis, tokens } = options
    const bucket = this.find("TokenBucket", key, now)
    const sinceMillis = bucket?.refillingMillis ?? now
    const refilled = Math.max(0, Math.floor((now - sinceMillis) / refillMillis))
    const held = bucket?.tokens ?? limit
    const available = refilled > 0 ? Math.min(limit, held + refilled) : held
    const refillingMillis = available >= limit ? now : sinceMillis + refilled * refillMillis
    const remaining = available - tokens
    const left = remaining >= 0 || allowOverflow ? remaining : available
    const expiresMillis = refillingMillis + Math.ceil(limit - left) * refillMillis
    return (
      this.put(TokenBucket.make({ key, tokens: left, refillingMillis, expiresMillis }), now) ?? [
        remaining,
        Math.max(0, now - refillingMillis)
      ]
    )
  }

  /** Takes tokens at the rate that was learned from the responses of the limited service. */
  takeAdaptively(
    { key, ...request }: Schema.Struct.Type<typeof AdaptiveRequest>,
    { timestampMillis: now }: Time
  ): AdaptiveRate.AdaptiveAnswer | RateLimitsFull {
    const rate = this.find("AdaptiveRate", key, now)
    if (rate === undefined) return AdaptiveRate.inactive
    const { answer, next } = AdaptiveRate.take(rate, request, now)
    return this.put(next, now) ?? answer
  }

  /** The limited service has refused a request of this epoch, and wants no others for `retryAfterMillis`. */
  refused(
    { key, ...refusal }: Schema.Struct.Type<typeof RefusedRequest>,
    { timestampMillis: now }: Time
  ): RateLimitsFull | undefined {
    const next = AdaptiveRate.refused(key, this.find("AdaptiveRate", key, now), refusal, now)
    return next === undefined ? undefined : this.put(next, now)
  }

  private find<Tag extends RateLimit["_tag"]>(tag: Tag, key: string, nowMillis: number) {
    return this.all.get(idOf(tag, key), nowMillis) as Extract<RateLimit, { readonly _tag: Tag }> | undefined
  }

  private put(limit: RateLimit, nowMillis: number): RateLimitsFull | undefined {
    if (limit.expiresMillis > nowMillis)
      return this.all.add([limit], nowMillis) ? undefined : new RateLimitsFull()
    this.all.delete(idOf(limit._tag, limit.key))
    return undefined
  }
}

const idOf = (tag: RateLimit["_tag"], key: string): string => `${tag}:${key}`
