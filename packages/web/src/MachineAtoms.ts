/**
 * The live queries and commands of a contract as atoms, over one WebSocket to `MachineWeb`. Start with {@link make}. React reads
 * each of them with `useAtomValue` of `@effect/atom-react`. This module loads nothing of a node.
 *
 * @since 0.1.0
 */
import type { Contract, Failure, Input, Methods, Success } from "@effect-raft/core/Contract"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as SchemaIssue from "effect/SchemaIssue"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Atom from "effect/reactivity/Atom"
import type { ApiError } from "./ApiError.ts"
import * as Commands from "./internal/page/Commands.ts"
import * as Connection from "./internal/page/Connection.ts"
import * as LiveQueries from "./internal/page/LiveQueries.ts"
import type { Group } from "./internal/page/OpenSocket.ts"
import * as View from "./internal/page/View.ts"
import * as Rpcs from "./internal/Rpcs.ts"

/**
 * Changes the answer of a live query until the page's state includes the command, if the page shows that query. `apply` runs again
 * on each newer state, and must not modify its argument. It does not run while the query has no answer, as after a declared error.
 * If it throws, the query shows that defect for as long as the update lasts.
 *
 * `read` returns the answer of another live query in the same state, without optimistic updates, or `undefined` if the page has none.
 *
 * @category models
 * @since 0.1.0
 */
export type Update<Queries> = <Name extends keyof Queries>(
  query: Name,
  payload: Input<Queries[Name]>,
  // Without NoInfer, a literal in the result would be widened to `string`.
  apply: NoInfer<
    (
      answer: Success<Queries[Name]>,
      read: <Other extends keyof Queries>(
        query: Other,
        payload: Input<Queries[Other]>
      ) => Success<Queries[Other]> | undefined
    ) => Success<Queries[Name]>
  >
) => void

/**
 * The atoms of the commands `C` and the queries `Q`. Each registry opens one socket, when it first needs it.
 *
 * @category models
 * @since 0.1.0
 */
export interface MachineAtoms<C, Q> {
  /**
   * The current answer of a query; equal arguments give the same atom. It is `waiting` while it has optimistic updates or has
   * lost its server. When the page finds that its login has changed, the atom starts again without an answer.
   *
   * All live queries of a registry show the same committed state, and change in one batch. That state never goes back, also when
   * the page moves to another server. A declared error, 401 or 403 is a part of it, and ends as soon as its cause does. While a query
   * is denied, the page also checks for a new login, at least every 30 seconds. After a limit or an exception, the query is asked
   * again with backoff, at least once a minute.
   */
  readonly live: <Name extends keyof Q>(
    name: Name,
    payload: Input<Q[Name]>
  ) => Atom.Atom<AsyncResult.AsyncResult<Success<Q[Name]>, Failure<Q[Name]> | ApiError>>
  /**
   * A function that sends a command. Create the atom once, outside of components.
   *
   * Commands are sent one at a time and in order; at most 1,000 wait. Each is retried with the same idempotency key until two
   * minutes after the call, and takes effect at most once. The `outcome` of an `ApiError` covers all attempts.
   *
   * A command belongs to the caller of the page's latest socket, and fails with 401 if the login changes before it has run. On a page
   * that has tried all its `urls` and never had a socket, it fails with 503.
   *
   * The function resolves when the live queries include the command, also if it has failed with a declared error. The changes of
   * `optimistic` end in the same batch. If the page loses all servers between the reply and that state, it resolves with the reply
   * after those two minutes.
   */
  readonly command: <Name extends keyof C>(
    name: Name,
    optimistic?: (payload: Input<C[Name]>, update: Update<Q>) => void
  ) => Atom.Atom<
    (payload: Input<C[Name]>) => Promise<Exit.Exit<Success<C[Name]>, Failure<C[Name]> | ApiError>>
  >
  /** Whether the socket is open and no live query has lost its server. A frozen server is noticed within 7 seconds. */
  readonly isConnected: Atom.Atom<boolean>
  /**
   * For a login or logout: `reconnect(() => fetch("/logout", { method: "POST" }))`. Closes the socket, forgets all answers, and
   * fails the pending commands with 401, without waiting for a server. Then it runs `changeUser`, and connects again,
   * also if that fails. Afterwards the other tabs with these `urls` reconnect too.
   */
  readonly reconnect: Atom.Atom<<A = void>(changeUser?: () => Promise<A>) => Promise<A>>
}

/**
 * The second argument of {@link make}.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /** The sockets of the servers, which are tried in turn: "wss://example.com/board", or "/board" at the page's own origin. */
  readonly urls: ReadonlyArray<string>
}

const toSocketUrl = (url: string): string => {
  const base = globalThis.location?.href
  const resolved = URL.canParse(url, base) ? new URL(url, base).href.replace(/^http/, "ws") : ""
  if (/^wss?:[^#]*$/.test(resolved)) return resolved
  throw new Error(`MachineAtoms.make: "${url}" is invalid; expected a URL such as "wss://example.com/board"`)
}

/** A listener that throws must not end the fiber that has changed its atom, because that fiber serves all the others too. */
const runBatch = (changes: () => void) => {
  try {
    Atom.batch(changes)
  } catch (error) {
    Effect.runFork(Effect.logError("A listener of a live query has thrown", error))
  }
}

const showsDenial = ({ shown }: View.Query) =>
  AsyncResult.isFailure(shown) && Connection.isDenial(Cause.squash(shown.cause))

type Apply = (answer: unknown, read: (query: string, payload: unknown) => unknown) => unknown

interface Target {
  readonly group: Group
  readonly decoders: ReturnType<typeof LiveQueries.makeDecoders>
  readonly urls: ReadonlyArray<string>
}

/** The socket, answers and pending commands, which `reconnect` discards. It connects when `ready` opens. */
const openSession = ({ decoders, group, urls }: Target, ready: Latch.Latch) => {
  const statusListeners = new Set<() => void>()
  const closed = Latch.makeUnsafe()
  const reportStatus = () => statusListeners.forEach((listener) => listener())
  const isDenied = () => Array.from(view.queries.values()).some(showsDenial)
  const view: View.View = View.make((changes) => {
    if (Latch.isOpen(closed)) return
    runBatch(() => {
      changes()
      reportStatus()
    })
    if (isDenied()) connection.checkLogin()
  })
  const connection = Connection.make(group, urls, {
    onChange: () => runBatch(reportStatus),
    onCallerChange: view.reset,
    isDenied
  })
  const { send, sentKey } = Commands.makeSender(connection, view, closed)
  const queries = LiveQueries.make(connection, view, decoders, sentKey)
  const fiber = Effect.runFork(ready.whenOpen(connection.run))
  return {
    statusListeners,
    addQuery: queries.add,
    send,
    isConnected: () => connection.isOpen() && !view.isStale(),
    close: () => {
      closed.openUnsafe()
      queries.close()
      fiber.interruptUnsafe()
    }
  }
}

/**
 * Makes the atoms of a contract. Throws if `urls` is empty or invalid.
 *
 * A page keeps working with a later release that adds methods, fields of results, or fields of payloads that are optional or
 * have a constructor default. A removed method fails with the status 400, and a result that the page cannot decode with 500.
 *
 * @example
 * ```ts
 * import * as MachineAtoms from "@effect-raft/web/MachineAtoms"
 * import * as Schema from "effect/Schema"
 *
 * const contract = {
 *   commands: { Add: { payload: { title: Schema.String } } },
 *   queries: { Cards: { success: Schema.Array(Schema.String) } }
 * }
 * const board = MachineAtoms.make(contract, { urls: ["wss://example.com/board"] })
 *
 * const cards = board.live("Cards", {})
 * const add = board.command("Add", ({ title }, update) => update("Cards", {}, (all) => [...all, title]))
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = <C extends Contract>(
  contract: C,
  options: Options
): MachineAtoms<Methods<C, "commands">, Methods<C, "queries">> => {
  const urls = options.urls.map(toSocketUrl)
  if (urls.length === 0) throw new Error("MachineAtoms.make: urls is empty; name at least one server")
  const group = Rpcs.make(contract)
  const decoders = LiveQueries.makeDecoders(contract)

  /** Also adds nested constructor defaults, which RpcClient would compute anew for each attempt. */
  const validate = (kind: "commands" | "queries", name: string, payload: unknown) => {
    if (contract[kind]?.[name] === undefined) throw new Error(`${name} is not among the contract's ${kind}`)
    const { fields } = group.requests.get(name)!.payloadSchema as ReturnType<typeof Rpcs.toQuery>
    const made: Effect.Effect<unknown, SchemaIssue.Issue> = fields.input.makeEffect(payload)
    return Effect.runSyncExit(
      Effect.mapError(made, (issue) =>
        Connection.makeError(400, "none", SchemaIssue.makeFormatterDefault()(issue))
      )
    )
  }

  // Setting this atom replaces the session. `Atom.make` would add the code for Effects and Streams to the page.
  const ready = Atom.writable(
    () => Latch.makeUnsafe(true),
    (context, latch: Latch.Latch) => context.setSelf(latch)
  ).pipe(Atom.keepAlive)

  const otherTabs = Atom.readable((get) => {
    const channel = new BroadcastChannel(`effect-raft ${urls.toSorted().join(" ")}`)
    channel.addEventListener("message", () => get.refresh(session))
    get.addFinalizer(() => channel.close())
    return channel
  }).pipe(Atom.keepAlive)

  const session: Atom.Atom<ReturnType<typeof openSession>> = Atom.readable((get) => {
    get(otherTabs)
    const opened = openSession({ group, decoders, urls }, get(ready))
    get.addFinalizer(opened.close)
    return opened
  }).pipe(Atom.keepAlive)

  const answers = Atom.family(([name, payload]: readonly [string, unknown]) => {
    const atom: Atom.Atom<unknown> = Atom.readable((get) => {
      const input = validate("queries", name, payload)
      if (Exit.isFailure(input)) return AsyncResult.failure(input.cause)
      get.addFinalizer(get(session).addQuery(atom, name, input.value, (result) => get.setSelf(result)))
      return AsyncResult.initial(true)
    })
    return atom
  })

  // Not an `Atom.fn`, whose calls interrupt each other or share a result.
  const command = (name: string, optimistic?: (payload: unknown, update: unknown) => void) =>
    Atom.readable(({ registry }) => async (input: unknown) => {
      const valid = validate("commands", name, input)
      if (Exit.isFailure(valid)) return valid
      const { send } = registry.get(session)
      // Collected first, so that an exception in `optimistic` leaves no update behind.
      const updates: Array<View.Update> = []
      optimistic?.(input, (query: string, payload: unknown, apply: Apply) => {
        updates.push({
          atom: answers([query, payload]),
          apply: (answer, read) => apply(answer, (other, ofOther) => read(answers([other, ofOther])))
        })
      })
      return await Effect.runPromiseExit(send(name, { key: Commands.makeKey(), input: valid.value }, updates))
    })

  const isConnected = Atom.readable((get) => {
    const current = get(session)
    const listener = () => get.setSelf(current.isConnected())
    current.statusListeners.add(listener)
    get.addFinalizer(() => current.statusListeners.delete(listener))
    return current.isConnected()
  })

  const reconnect = Atom.readable(({ registry }) => async (changeUser?: () => Promise<unknown>) => {
    const [previous, changed] = [registry.get(ready), Latch.makeUnsafe()]
    registry.set(ready, changed)
    try {
      await Effect.runPromise(previous.await)
      return await changeUser?.()
    } finally {
      changed.openUnsafe()
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a BroadcastChannel has no such argument
      registry.get(otherTabs).postMessage("reconnect")
    }
  })

  const live = (name: string, payload: unknown) => answers([name, payload])
  // The code above works with schemas and does not know their types.
  return { live, command, isConnected, reconnect } as never
}
