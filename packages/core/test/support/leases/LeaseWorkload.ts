/**
 * Simulated clients that acquire, renew, release and abandon the leases of the state machine `Leases`, and
 * checks of the two promises of `StateMachine.hasLeaseEnded`: a lease does not expire early, and it does
 * expire if it is not renewed.
 *
 * The checks see only the operation history: the replies, and the times at which the clients have sent their
 * commands and received the replies. These times are correct, because only the nodes' clocks are wrong.
 */
import {
  type Call,
  isRead,
  type Turn,
  type Workload
} from "@effect-raft/testing/internal/simulation/Workload"
import { calmFromMillis } from "./LeasePlan.ts"
import type { Command, State } from "./Leases.ts"

type History = ReadonlyArray<Call<State, Command>>

/** Short enough for leases to expire in a short run, and long enough for several renewals. */
const ttlMillis = 400

/** A lease is promised to last 9/10 of its duration, less a millisecond of rounding. */
const minLeaseMillis = ttlMillis * 0.9 - 1

/**
 * The time by which leases expire runs at least half as fast as the leader's clock, which may be 1 % slow.
 */
const maxLeaseMillis = (2 * ttlMillis) / 0.99

/** An allowance for the time that a command takes to reach the leader's log. */
const deliveryMillis = 100

const resources = ["a", "b"] as const

/**
 * How likely a client is to renew or release its lease. Otherwise it abandons the lease, which must expire.
 */
const continueProbability = 0.85

/** How likely a client that does not abandon its lease is to release it, instead of renewing it. */
const releaseProbability = 0.1

/** Chooses a client's next command. */
const next = ({ client, count, rng, last }: Turn<State, Command>): Command => {
  const lease = findOwnLease(last)
  if (lease !== undefined && rng.happens(continueProbability)) {
    const { holder, resource } = lease
    return { _tag: rng.happens(releaseProbability) ? "Release" : "Renew", holder, resource }
  }
  return {
    _tag: "Acquire",
    resource: rng.oneOf(resources),
    holder: `${client}.${count}`,
    ttlMillis
  }
}

/**
 * The lease that a client may hold after its last call. It assumes that it holds the lease unless it has sent
 * a `Release`, or the reply has said otherwise.
 */
const findOwnLease = (
  last: Turn<State, Command>["last"]
): Pick<Command, "holder" | "resource"> | undefined => {
  if (last === undefined) return undefined
  const { input, outcome } = last
  if (isRead(input) || input._tag === "Release") return undefined
  const isRefused = outcome._tag === "Ok" && outcome.output.value !== input.holder
  return isRefused ? undefined : input
}

/** A command that was applied, or that may have been. */
interface SentCommand {
  readonly command: Command
  readonly sentMillis: number
  /** When the reply arrived, or when the client gave up. */
  readonly returnedMillis: number
  /** `undefined` if the outcome is unknown. */
  readonly reply: Reply | undefined
}

interface Reply {
  /** The holder of the resource after the command, or `null` if it was free. */
  readonly holder: string | null
  /** The command's index in the log. */
  readonly index: number
}

type AnsweredCommand = SentCommand & { readonly reply: Reply }

/** The commands of a history, except those that have certainly had no effect. */
const listCommands = (history: History): ReadonlyArray<SentCommand> =>
  history.flatMap(({ callNanos, input, outcome, returnNanos }) => {
    if (isRead(input) || outcome._tag === "Fail") return []
    const reply =
      outcome._tag === "Ok"
        ? { holder: outcome.output.value as string | null, index: outcome.output.index }
        : undefined
    return {
      command: input,
      sentMillis: callNanos / 1_000_000,
      returnedMillis: returnNanos / 1_000_000,
      reply
    }
  })

/** The answered commands for a resource, in the order of the log. */
const inLogOrder = (commands: ReadonlyArray<SentCommand>, resource: string): ReadonlyArray<AnsweredCommand> =>
  commands
    .filter((sent): sent is AnsweredCommand => sent.reply !== undefined && sent.command.resource === resource)
    .sort((one, other) => one.reply.index - other.reply.index)

/** A lease that has ended although its holder had not released it. */
export interface ExpiredLease {
  readonly holder: string
  /**
   * The time from the sending of its last acknowledged renewal until the arrival of the first reply, in the
   * order of the log, that shows it to have ended. The lease can't have lasted longer than this.
   */
  readonly afterMillis: number
}

/** Follows the holder of each resource through the replies, and lists the leases that have expired. */
export const findExpiredLeases = (history: History): ReadonlyArray<ExpiredLease> => {
  const commands = listCommands(history)
  const releaseSentMillisByHolder = new Map<string, number>()
  for (const { command, sentMillis } of commands) {
    if (command._tag === "Release") releaseSentMillisByHolder.set(command.holder, sentMillis)
  }

  const expired: Array<ExpiredLease> = []
  for (const resource of resources) {
    /** The command that has granted or last renewed the resource's current lease, if we know of one. */
    let renewal: AnsweredCommand | undefined
    for (const answered of inLogOrder(commands, resource)) {
      if (renewal !== undefined && answered.reply.holder !== renewal.command.holder) {
        // The lease has ended. If its holder had sent a `Release` by then, that may be the reason.
        const { holder } = renewal.command
        const releaseSentMillis = releaseSentMillisByHolder.get(holder) ?? Infinity
        const mayBeReleased = releaseSentMillis <= answered.returnedMillis
        if (!mayBeReleased)
          expired.push({ holder, afterMillis: answered.returnedMillis - renewal.sentMillis })
        renewal = undefined
      }
      const isGrantedOrRenewed = answered.reply.holder === answered.command.holder
      if (isGrantedOrRenewed) renewal = answered
    }
  }
  return expired
}

/** Describes a lease that has expired too early, if there is one. */
const findEarlyExpiry = (history: History): string | undefined => {
  const early = findExpiredLeases(history).find(({ afterMillis }) => afterMillis < minLeaseMillis)
  if (early === undefined) return undefined
  return `the lease of ${early.holder} ended ${early.afterMillis} ms after its last renewal was sent, and not after ${minLeaseMillis} ms`
}

/**
 * Describes a lease that has lasted too long without a renewal, if there is one. Only the time after the
 * faults counts, because a lease does not age while the cluster has no leader.
 */
const findOverdueLease = (history: History): string | undefined => {
  const commands = listCommands(history)
  const lastActiveMillisByHolder = new Map<string, number>()
  for (const { command, returnedMillis } of commands) {
    const earlierMillis = lastActiveMillisByHolder.get(command.holder) ?? 0
    lastActiveMillisByHolder.set(command.holder, Math.max(returnedMillis, earlierMillis))
  }

  // A reply that names somebody else as the holder proves that this lease had not expired when the command
  // was sent.
  for (const { command, reply, sentMillis } of commands) {
    const holder = reply?.holder
    if (holder === undefined || holder === null || holder === command.holder) continue
    const idleSinceMillis = Math.max(calmFromMillis, lastActiveMillisByHolder.get(holder)!)
    const idleMillis = sentMillis - idleSinceMillis
    if (idleMillis > maxLeaseMillis + deliveryMillis)
      return `${holder} still holds its lease ${idleMillis} ms after its last command`
  }
  return undefined
}

export const workload: Workload<State, Command> = {
  next,
  check: (history) => findEarlyExpiry(history) ?? findOverdueLease(history)
}
