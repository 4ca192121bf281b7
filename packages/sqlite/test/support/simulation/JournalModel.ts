/**
 * The model against which `JournalRuns.ts` checks linearizability. It states what idempotency keys and
 * `allow` rules promise, as the behaviour of one journal (see `Journals.ts`) that runs one request at a
 * time.
 *
 * A client may send a request several times. Each such _attempt_ is an operation of its own, so the model
 * itself must recognize a retry by its key.
 */
import { Linearizability } from "@effect-raft/testing"
import { hasAccess, isDeclined } from "./Journals.ts"

export interface Request {
  readonly method: "Write" | "WriteFor" | "Read" | "ReadFor"
  /** Who calls: the journal's owner, an operator, or code in the node's own process, which has no caller. */
  readonly by: "owner" | "operator" | "process"
  /** The text to append. It is empty for a query. */
  readonly text: string
  /**
   * The idempotency key. Within a journal, only one caller uses each key, so the model need not keep the keys
   * of different callers apart.
   */
  readonly key?: string | undefined
}

/** The output is the journal, or the name of an error. */
export type Attempt = Linearizability.Operation<Request, string>

interface State {
  readonly journal: string
  /** For each key that has been used, the text of its first command, and the reply to that. */
  readonly keys: Readonly<Record<string, { readonly text: string; readonly reply: string }>>
}

/** Returns the state after a request, and the reply that the request must get. */
const execute = (state: State, { by, key, method, text }: Request): readonly [State, reply: string] => {
  // A known key is answered before access is checked, because the first attempt may itself have revoked it.
  const first = key === undefined ? undefined : state.keys[key]
  if (first !== undefined) return [state, first.text === text ? first.reply : "IdempotencyKeyReused"]

  // A denial leaves the key unused.
  const isForOwners = method === "Write" || method === "Read"
  const isAllowed = by !== "owner" || (isForOwners && hasAccess(state.journal))
  if (!isAllowed) return [state, "AccessDenied"]

  const isQuery = text === ""
  if (isQuery) return [state, state.journal]

  // The handler's error uses up the key, just as a success does.
  const isError = isDeclined(state.journal, text)
  const journal = isError ? state.journal : state.journal + text
  const reply = isError ? "Declined" : journal
  const keys = key === undefined ? state.keys : { ...state.keys, [key]: { text, reply } }
  return [{ journal, keys }, reply]
}

/**
 * Describes why the attempts on one journal are not linearizable, or returns `undefined` if they are.
 * `lastJournal` was read after all of them.
 */
export const check = (attempts: ReadonlyArray<Attempt>, lastJournal: string): string | undefined => {
  const answeredKeys = new Set(
    attempts.flatMap(({ input, outcome }) => (outcome._tag === "Ok" ? input.key : []))
  )
  const model: Linearizability.Model<State, Request, string> = {
    initial: { journal: "", keys: {} },
    // Returning `undefined` tells the search that the attempt can't take effect in this state.
    step: (state, request, output) => {
      const [next, reply] = execute(state, request)
      // A journal only grows, so an order that doesn't lead to the last journal can be abandoned at once.
      if (!lastJournal.startsWith(next.journal)) return undefined
      if (output !== Linearizability.Unknown) return reply === output ? next : undefined

      // An attempt without an answer need not have taken effect. To keep the search small, it is tried only
      // where a client could notice it: if it changes the journal, or uses up a key that got an answer.
      const changesJournal = next.journal !== state.journal
      const usesAnsweredKey = next.keys !== state.keys && answeredKeys.has(request.key)
      return changesJournal || usesAnsweredKey ? next : undefined
    },
    isReadOnly: ({ text }, output) =>
      text === "" || output === "AccessDenied" || output === "IdempotencyKeyReused",
    inputKey: (request) => JSON.stringify(request),
    // This identifies a state. Texts are unique, so a text stands for its key, and the journal determines the
    // stored reply.
    key: ({ journal, keys }) => {
      const keyedTexts = Object.values(keys).map(({ text }) => text)
      return [journal, ...keyedTexts.sort()].join()
    },
    describeState: ({ journal }) => journal
  }
  const verdict = Linearizability.check(model, attempts)
  return verdict._tag === "Linearizable" ? undefined : Linearizability.render(model, verdict)
}
