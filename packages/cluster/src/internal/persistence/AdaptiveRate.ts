/**
 * The rules of Effect's adaptive rate limit, which learns from the responses of the limited service how many requests it
 * accepts.
 *
 * When the service refuses a request (429) and says when to try again, all requests wait until then. After that they are
 * counted until the next refusal: the count, and the time that the service then asks for, are the rate from there on. A refusal
 * at this rate begins again. The epoch tells late responses from those to current requests.
 */
import * as Schema from "effect/Schema"

const Phase = Schema.TaggedUnion({
  Cooldown: { untilMillis: Schema.Finite },
  Learning: { startedMillis: Schema.Finite, tokens: Schema.Finite },
  Learned: {
    limit: Schema.Finite,
    windowMillis: Schema.Finite,
    /** The tokens that were taken since the rate was last unused, and when it is unused again. */
    tokens: Schema.Finite,
    busyUntilMillis: Schema.Finite
  }
})
type Phase = typeof Phase.Type

export const AdaptiveRate = Schema.TaggedStruct("AdaptiveRate", {
  key: Schema.String,
  epoch: Schema.Natural,
  phase: Phase,
  expiresMillis: Schema.Finite
})
export type AdaptiveRate = typeof AdaptiveRate.Type

/** The answer to a request for tokens, as `AdaptiveConsumeResult`. */
export const AdaptiveAnswer = Schema.Struct({
  delayMillis: Schema.Finite,
  epoch: Schema.Natural,
  phase: Schema.Literals(["inactive", "cooldown", "learning", "learned"])
})
export type AdaptiveAnswer = typeof AdaptiveAnswer.Type

export interface Refusal {
  /** That of the refused request. */
  readonly epoch: number
  readonly tokens: number
  readonly retryAfterMillis: number
}

/** How long a rate is kept when it is no longer used. */
const graceMillis = 60_000

const maxWindowMillis = 60 * 60 * 1000

/** A smaller difference between sums of tokens is a rounding error. */
const smallestLimit = 1e-9

export const inactive: AdaptiveAnswer = { delayMillis: 0, epoch: 0, phase: "inactive" }

/** Takes tokens, and says how long the request has to wait. */
export const take = (
  rate: AdaptiveRate,
  { fallbackWindowMillis, tokens }: { readonly tokens: number; readonly fallbackWindowMillis: number },
  nowMillis: number
): { readonly next: AdaptiveRate; readonly answer: AdaptiveAnswer } => {
  const { epoch, phase } = rate
  switch (phase._tag) {
    case "Cooldown": {
      const delayMillis = phase.untilMillis - nowMillis
      if (delayMillis > 0) return { next: rate, answer: { delayMillis, epoch, phase: "cooldown" } }
      const next: AdaptiveRate = {
        ...rate,
        epoch: epoch + 1,
        phase: { _tag: "Learning", startedMillis: nowMillis, tokens },
        expiresMillis: nowMillis + fallbackWindowMillis + graceMillis
      }
      return { next, answer: { delayMillis: 0, epoch: next.epoch, phase: "learning" } }
    }
    case "Learning": {
      const next = { ...rate, phase: { ...phase, tokens: phase.tokens + tokens } }
      return { next, answer: { delayMillis: 0, epoch, phase: "learning" } }
    }
    case "Learned": {
      const taken = takeLearned(phase, tokens, nowMillis)
      const next = { ...rate, phase: taken }
      return { next, answer: { delayMillis: delayOf(taken, nowMillis), epoch, phase: "learned" } }
    }
  }
}

type Learned = Extract<Phase, { readonly _tag: "Learned" }>

const takeLearned = (phase: Learned, tokens: number, nowMillis: number): Learned => {
  const { busyUntilMillis, limit, windowMillis } = phase
  const isUnused = busyUntilMillis <= nowMillis
  return {
    ...phase,
    tokens: (isUnused ? 0 : phase.tokens) + tokens,
    busyUntilMillis: (isUnused ? nowMillis : busyUntilMillis) + (windowMillis / limit) * tokens
  }
}

/** Each window has `limit` tokens. The last one that was taken waits for its window to begin. */
const delayOf = ({ busyUntilMillis, limit, tokens, windowMillis }: Learned, nowMillis: number): number => {
  const beganMillis = busyUntilMillis - (windowMillis / limit) * tokens
  const fullWindows = Math.floor((tokens - 1) / limit)
  return Math.max(0, beganMillis + fullWindows * windowMillis - nowMillis)
}

/** The state after a refusal; `undefined` if it stays as it is, because the response is late. */
export const refused = (
  key: string,
  rate: AdaptiveRate | undefined,
  { epoch, retryAfterMillis, tokens }: Refusal,
  nowMillis: number
): AdaptiveRate | undefined => {
  if (epoch !== (rate?.epoch ?? 0)) return undefined
  const waitMillis = windowOf(retryAfterMillis)
  const cooldown = (untilMillis: number): AdaptiveRate => ({
    _tag: "AdaptiveRate",
    key,
    epoch,
    phase: { _tag: "Cooldown", untilMillis },
    expiresMillis: untilMillis + graceMillis
  })
  const phase = rate?.phase
  if (phase?._tag === "Cooldown") return cooldown(Math.max(phase.untilMillis, nowMillis + waitMillis))
  // The refused request does not count.
  const accepted = phase?._tag === "Learning" ? phase.tokens - tokens : 0
  if (phase?._tag !== "Learning" || accepted < smallestLimit) return cooldown(nowMillis + waitMillis)
  const windowMillis = windowOf(nowMillis - phase.startedMillis + waitMillis)
  return {
    _tag: "AdaptiveRate",
    key,
    epoch: epoch + 1,
    phase: {
      _tag: "Learned",
      limit: accepted,
      windowMillis,
      tokens: accepted,
      busyUntilMillis: phase.startedMillis + windowMillis
    },
    expiresMillis: nowMillis + windowMillis + graceMillis
  }
}

const windowOf = (millis: number): number => Math.min(maxWindowMillis, Math.max(1, millis))
