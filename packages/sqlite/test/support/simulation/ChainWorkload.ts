/**
 * What simulated clients send to the state machine of `Chain.ts`, and the checks of the results. That file
 * explains links and tokens.
 *
 * For the check of linearizability, the chain is a register that holds the token of its last link. Appending
 * a link is a compare-and-set from the link's `previous` to its `token`.
 */
import type { CommandOf, StateOf } from "@effect-raft/core/StateMachine"
import { Linearizability, RaftTest } from "@effect-raft/testing"
import type { Call } from "@effect-raft/testing/internal/simulation/Workload"
import { firstToken, type Link, readLast, toTimerId, Chain } from "./Chain.ts"

type History = ReadonlyArray<Call<StateOf<typeof Chain>, CommandOf<typeof Chain>>>

/** An operation on the register. A read is a step whose two tokens are the same. */
type Step = Pick<Link, "previous" | "token">

const register: Linearizability.Model<string, Step, null> = {
  initial: firstToken,
  step: (state, { previous, token }) => (state === previous ? token : undefined),
  isReadOnly: ({ previous, token }) => previous === token,
  key: (state) => state
}

/** The return time of an operation that may take effect at any time after its call. */
const neverReturns = Number.MAX_SAFE_INTEGER

/**
 * Checks that the clients' calls explain all links, agree with them, and are linearizable. Describes the
 * first problem, or returns `undefined`.
 *
 * No model can predict a random token. So each call _claims_ the links that it and its timer have written,
 * and those supply the steps, even for a call that got no answer. No link may be left over.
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
    // The client was told that this call has had no effect, so it claims nothing.
    if (outcome._tag === "Fail") continue
    const addOperation = (step: Step, returnNanos: number) =>
      operations.push({ ...call, input: step, returnNanos, outcome: { _tag: "Ok", output: null } })
    const answer = outcome._tag === "Ok" ? outcome.output : undefined
    const token = answer?.value as string

    // A read answers with the last token, and so does a command whose handler has returned an error.
    if (typeof input === "function" || answer?.isError) {
      if (answer !== undefined) addOperation({ previous: token, token }, call.returnNanos)
      continue
    }

    // A command that has succeeded must have its link. One without an answer may or may not have one.
    const link = claim(input.id)
    if (answer !== undefined && link?.token !== token)
      return `${input.id} was answered with ${token}, but has written ${link?.token}`
    if (link === undefined) continue
    if (link.release === 3 && link.note !== (input.note ?? null)) return `${input.id} has lost its note`
    addOperation(link, answer === undefined ? neverReturns : call.returnNanos)
    const timerLink = claim(toTimerId(input.id))
    if (timerLink !== undefined) addOperation(timerLink, neverReturns)
  }
  if (unclaimed.size > 0) return `failed commands have taken effect: ${[...unclaimed.keys()].join(", ")}`

  const verdict = Linearizability.check(register, operations)
  return verdict._tag === "Linearizable" ? undefined : Linearizability.render(register, verdict)
}

/**
 * Makes the workload for one run. `links` grows to have every link that any node has applied. They are
 * collected during the run, because it may end with the loss of most disks.
 */
export const make = () => {
  const links: Array<Link> = []
  const workload = RaftTest.workload(Chain, {
    // One call in five reads the last token. The others append a link, half of them with a timer.
    next: ({ client, count, rng }) =>
      rng.happens(0.2)
        ? (sql) => readLast(sql, 1)[0]!.token
        : {
            _tag: "Append",
            id: `${client}/${count}`,
            timerMillis: rng.oneOf([null, null, null, 0, 50, 700]),
            ...(rng.happens(0.2) && { note: `note ${count}` })
          },
    // Each node runs this after each command. Its last link must be the one that the other nodes have at that
    // position, and must fit the link before it.
    invariant: (sql) => {
      const [last, before] = readLast(sql, 2)
      if (last === undefined || before === undefined) return true
      // The link at position 0 comes from the migration, and is not collected.
      const at = last.position - 1
      links[at] ??= last
      return (
        links[at].token === last.token && last.previous === before.token && last.currency === before.currency
      )
    },
    check: (history) => check(history, links)
  })
  return { workload, links }
}
