/** The calls to the chain, and the check that they are linearizable. */
import type { CommandOf, StateOf } from "@effect-raft/core/StateMachine"
import { Linearizability, RaftTest } from "@effect-raft/testing"
import type { Call } from "@effect-raft/testing/internal/simulation/Workload"
import { firstToken, type Link, readLast, toTimerId, Chain } from "./Chain.ts"

type History = ReadonlyArray<Call<StateOf<typeof Chain>, CommandOf<typeof Chain>>>

/** A read is a step that keeps the token. */
type Step = Pick<Link, "previous" | "token">

const register: Linearizability.Model<string, Step, null> = {
  initial: firstToken,
  step: (state, { previous, token }) => (state === previous ? token : undefined),
  isReadOnly: ({ previous, token }) => previous === token,
  key: (state) => state
}

/**
 * No model can predict a token, so the links supply those of the timers and of the calls without an answer.
 */
const check = (history: History, links: ReadonlyArray<Link>): string | undefined => {
  const unclaimed = new Map(links.map((link) => [link.id, link]))
  if (unclaimed.size < links.length) return "a command has taken effect twice"
  const claim = (id: string) => {
    const link = unclaimed.get(id)
    unclaimed.delete(id)
    return link
  }
  const operations: Array<Linearizability.Operation<Step, null>> = []
  for (const call of history) {
    const { input, outcome } = call
    if (outcome._tag === "Fail") continue
    const add = (step: Step, returnNanos = Number.MAX_SAFE_INTEGER) =>
      operations.push({ ...call, input: step, returnNanos, outcome: { _tag: "Ok", output: null } })
    const answer = outcome._tag === "Ok" ? outcome.output : undefined
    const token = answer?.value as string
    if (typeof input === "function" || answer?.isError) {
      if (answer !== undefined) add({ previous: token, token }, call.returnNanos)
      continue
    }
    const link = claim(input.id)
    if (answer !== undefined && link?.token !== token)
      return `${input.id} was answered with ${token}, but has written ${link?.token}`
    if (link === undefined) continue
    if (link.release === 3 && link.note !== (input.note ?? null)) return `${input.id} has lost its note`
    add(link, answer && call.returnNanos)
    const timer = claim(toTimerId(input.id))
    if (timer !== undefined) add(timer)
  }
  if (unclaimed.size > 0) return `failed commands have taken effect: ${[...unclaimed.keys()].join(", ")}`
  const verdict = Linearizability.check(register, operations)
  return verdict._tag === "Linearizable" ? undefined : Linearizability.render(register, verdict)
}

/**
 * For one run. `links` collects what any node has applied, because a run may end with the loss of most disks.
 */
export const make = () => {
  const links: Array<Link> = []
  const workload = RaftTest.workload(Chain, {
    next: ({ client, count, rng }) =>
      rng.happens(0.2)
        ? (sql) => readLast(sql, 1)[0]!.token
        : {
            _tag: "Append",
            id: `${client}/${count}`,
            timerMillis: rng.oneOf([null, null, null, 0, 50, 700]),
            ...(rng.happens(0.2) && { note: `note ${count}` })
          },
    invariant: (sql) => {
      const [last, before] = readLast(sql, 2)
      if (last === undefined || before === undefined) return true
      const known = (links[last.position - 1] ??= last)
      return known.token === last.token && last.previous === before.token && last.currency === before.currency
    },
    check: (history) => check(history, links)
  })
  return { workload, links }
}
