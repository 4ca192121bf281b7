/**
 * What idempotency keys and `allow` promise, as the sequential behaviour of one journal. Each attempt of a
 * call is an operation.
 */
import { Linearizability } from "@effect-raft/testing"
import { hasAccess, isDeclined } from "./Journals.ts"

export interface Request {
  readonly method: "Write" | "WriteFor" | "Read" | "ReadFor"
  readonly by: "owner" | "operator" | "process"
  /** Empty for a query. */
  readonly text: string
  /** Within a journal, only one caller uses a key. */
  readonly key?: string | undefined
}

/** The output is the journal, or the name of an error. */
export type Attempt = Linearizability.Operation<Request, string>

interface State {
  readonly journal: string
  readonly keys: Readonly<Record<string, { readonly text: string; readonly reply: string }>>
}

const execute = (state: State, { by, key, method, text }: Request): readonly [State, reply: string] => {
  // The key comes before the rule, because the first attempt may itself have revoked the access.
  const first = key === undefined ? undefined : state.keys[key]
  if (first !== undefined) return [state, first.text === text ? first.reply : "IdempotencyKeyReused"]
  const hasRule = method === "Write" || method === "Read"
  // A denial leaves the key unused, but an error of the handler is kept like a success.
  if (by === "owner" && !(hasRule && hasAccess(state.journal))) return [state, "AccessDenied"]
  if (text === "") return [state, state.journal]
  const isError = isDeclined(state.journal, text)
  const journal = isError ? state.journal : state.journal + text
  const reply = isError ? "Declined" : journal
  return [
    { journal, keys: key === undefined ? state.keys : { ...state.keys, [key]: { text, reply } } },
    reply
  ]
}

/** Describes why the attempts are not linearizable. `lastJournal` was read after all of them. */
export const check = (attempts: ReadonlyArray<Attempt>, lastJournal: string): string | undefined => {
  const answeredKeys = new Set(
    attempts.flatMap(({ input, outcome }) => (outcome._tag === "Ok" ? input.key : []))
  )
  const model: Linearizability.Model<State, Request, string> = {
    initial: { journal: "", keys: {} },
    step: (state, request, output) => {
      const [next, reply] = execute(state, request)
      // A journal only grows, so the search need not try any other order of the unanswered attempts.
      if (!lastJournal.startsWith(next.journal)) return undefined
      if (output !== Linearizability.Unknown) return reply === output ? next : undefined
      const isVisible =
        next.journal !== state.journal || (next.keys !== state.keys && answeredKeys.has(request.key))
      return isVisible ? next : undefined
    },
    isReadOnly: ({ text }, output) =>
      text === "" || output === "AccessDenied" || output === "IdempotencyKeyReused",
    inputKey: (request) => JSON.stringify(request),
    // Texts are unique, so the journal determines the replies.
    key: ({ journal, keys }) =>
      [
        journal,
        ...Object.values(keys)
          .map(({ text }) => text)
          .sort()
      ].join(),
    describeState: ({ journal }) => journal
  }
  const verdict = Linearizability.check(model, attempts)
  return verdict._tag === "Linearizable" ? undefined : Linearizability.render(model, verdict)
}
