/**
 * Clients that acquire, renew, release and abandon leases, and the promises of `hasLeaseEnded`, checked by
 * the times at which the clients sent their commands and received the answers. These are true times: only the
 * nodes' clocks are wrong.
 */
import {
  type Call,
  isRead,
  type Turn,
  type Workload
} from "@effect-raft/testing/internal/simulation/Workload"
import { calmFromMillis } from "./LeasePlan.ts"
import type { Command, State } from "./Leases.ts"

/** Short, so that leases end in a short run, and long enough for several renewals. */
const ttlMillis = 400

/** The share of its duration that a lease lasts at least, less a millisecond of rounding. */
const leastMillis = ttlMillis * 0.9 - 1

/** The log's time runs at least half as fast as the leader's clock, which is up to 1 % slow. */
const mostMillis = (2 * ttlMillis) / 0.99

/** The time that a command takes to reach the leader's log. */
const deliveryMillis = 100

const resources = ["a", "b"] as const

const next = ({ client, count, rng, last }: Turn<State, Command>): Command => {
  const before = last === undefined || isRead(last.input) ? undefined : last.input
  if (before !== undefined && before._tag !== "Release" && mayHold(last, before) && rng.happens(0.85)) {
    const { holder, resource } = before
    return { _tag: rng.happens(0.1) ? "Release" : "Renew", holder, resource }
  }
  return {
    _tag: "Acquire",
    resource: rng.oneOf(resources),
    holder: `${client}.${count}`,
    ttlMillis
  }
}

const mayHold = (last: Turn<State, Command>["last"], { holder }: Command): boolean =>
  last?.outcome._tag !== "Ok" || last.outcome.output.value === holder

/** A command with the times between which it was applied, if it was. */
interface Asked {
  readonly command: Command
  readonly sentMillis: number
  readonly answeredMillis: number
  /** The holder of the resource after it, and its index; `undefined` if its outcome is unknown. */
  readonly answer: { readonly holder: string | null; readonly index: number } | undefined
}

const askedIn = (history: ReadonlyArray<Call<State, Command>>): ReadonlyArray<Asked> =>
  history.flatMap(({ callNanos, input, outcome, returnNanos }) => {
    if (isRead(input) || outcome._tag === "Fail") return []
    const output = outcome._tag === "Ok" ? outcome.output : undefined
    return {
      command: input,
      sentMillis: callNanos / 1_000_000,
      answeredMillis: returnNanos / 1_000_000,
      answer: output && { holder: output.value as string | null, index: output.index }
    }
  })

type Answered = Asked & { readonly answer: NonNullable<Asked["answer"]> }

/** The answered commands for a resource, in the order of the log. */
const inLogOrder = (asked: ReadonlyArray<Asked>, resource: string): ReadonlyArray<Answered> =>
  asked
    .filter((each): each is Answered => each.answer !== undefined && each.command.resource === resource)
    .sort((one, other) => one.answer.index - other.answer.index)

/** A lease that was not released, and the first answer that shows that it has ended. */
export interface Ended {
  readonly holder: string
  /** From the moment at which the client sent its last renewal that was acknowledged. */
  readonly afterMillis: number
}

export const endedIn = (history: ReadonlyArray<Call<State, Command>>): ReadonlyArray<Ended> => {
  const asked = askedIn(history)
  const releases = new Map(
    asked
      .filter(({ command }) => command._tag === "Release")
      .map(({ command, sentMillis }) => [command.holder, sentMillis])
  )
  const ended: Array<Ended> = []
  for (const resource of resources) {
    let renewal: Answered | undefined
    for (const each of inLogOrder(asked, resource)) {
      const holder = renewal?.command.holder
      if (renewal !== undefined && holder !== undefined && each.answer.holder !== holder) {
        const isReleased = (releases.get(holder) ?? Infinity) <= each.answeredMillis
        if (!isReleased) ended.push({ holder, afterMillis: each.answeredMillis - renewal.sentMillis })
        renewal = undefined
      }
      if (each.answer.holder === each.command.holder) renewal = each
    }
  }
  return ended
}

const endedEarly = (history: ReadonlyArray<Call<State, Command>>): string | undefined => {
  const early = endedIn(history).find(({ afterMillis }) => afterMillis < leastMillis)
  return (
    early &&
    `the lease of ${early.holder} ended ${early.afterMillis} ms after its last renewal was sent, and not after ${leastMillis} ms`
  )
}

/** After the faults, a lease that is not renewed must end. */
const neverEnded = (history: ReadonlyArray<Call<State, Command>>): string | undefined => {
  const asked = askedIn(history)
  const lastSign = new Map<string, number>()
  for (const { answeredMillis, command } of asked) {
    lastSign.set(command.holder, Math.max(answeredMillis, lastSign.get(command.holder) ?? 0))
  }
  for (const { answer, command, sentMillis } of asked) {
    const holder = answer?.holder
    if (holder === undefined || holder === null || holder === command.holder) continue
    const idleMillis = sentMillis - Math.max(calmFromMillis, lastSign.get(holder)!)
    if (idleMillis > mostMillis + deliveryMillis)
      return `${holder} still holds its lease ${idleMillis} ms after its last command`
  }
  return undefined
}

export const workload: Workload<State, Command> = {
  next,
  check: (history) => endedEarly(history) ?? neverEnded(history)
}
