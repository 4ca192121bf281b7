/**
 * The live queries and commands of a contract as atoms, over one WebSocket to `MachineWeb`. Start with {@link make}. React reads
 * each of them with `useAtomValue` of `@effect/atom-react`. This module loads nothing of a node.
 *
 * @since 0.1.0
 */
import type { Contract, Failure, Input, Methods, Success } from "@effect-raft/core/Contract"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as SchemaIssue from "effect/SchemaIssue"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Atom from "effect/reactivity/Atom"
import type { ApiError } from "./ApiError.ts"
import * as Commands from "./internal/page/Commands.ts"
import * as Connection from "./internal/page/Connection.ts"
import * as LiveQuery from "./internal/page/LiveQuery.ts"
import type { Group } from "./internal/page/OpenSocket.ts"
import * as Rpcs from "./internal/Rpcs.ts"

/**
 * Changes the answer of a live query until the server's answer includes the command, if the page shows that query. `apply` may
 * run several times, and must not modify its argument.
 *
 * @category models
 * @since 0.1.0
 */
export type Update<Queries> = <Name extends keyof Queries>(
  query: Name,
  payload: Input<Queries[Name]>,
  // Without NoInfer, a literal in the result would be widened to `string`.
  apply: NoInfer<(answer: Success<Queries[Name]>) => Success<Queries[Name]>>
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
   * A query that has failed is asked again with backoff: at least every 5 seconds after a declared error, 401 or 403, and otherwise
   * every minute. While it is denied, the page also checks for a new login, at least every 30 seconds.
   *
   * Each live query is updated by itself, so two of them can show different states for a moment.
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
   * The function can resolve before a live query shows the command. A query that `optimistic` updates
   * shows other users' changes only when its pending commands have ended.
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

/** The socket, answers and pending commands, which `reconnect` discards. It connects when `ready` opens. */
const openSession = (group: Group, urls: ReadonlyArray<string>, ready: Latch.Latch) => {
  const queries = new Map<object, LiveQuery.LiveQuery>()
  const statusListeners = new Set<() => void>()
  // In a microtask, because a query may be closed while the registry rebuilds atoms.
  const reportStatus = () => queueMicrotask(() => statusListeners.forEach((listener) => listener()))
  const connection = Connection.make(group, urls, {
    onChange: reportStatus,
    onCallerChange: () => queries.forEach((query) => query.reset())
  })
  const fiber = Effect.runFork(ready.whenOpen(connection.run))
  const closed = Latch.makeUnsafe()
  return {
    connection,
    queries,
    statusListeners,
    reportStatus,
    send: Commands.makeSender(connection, closed),
    isConnected: () => connection.isOpen() && ![...queries.values()].some((query) => query.isStale()),
    close: () => {
      for (const query of queries.values()) query.close()
      closed.openUnsafe()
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

  /** Also adds nested constructor defaults, which RpcClient would compute anew for each attempt. */
  const validate = (kind: "commands" | "queries", name: string, payload: unknown) => {
    if (contract[kind]?.[name] === undefined) throw new Error(`${name} is not among the contract's ${kind}`)
    const made: Effect.Effect<unknown, SchemaIssue.Issue> = group.requests
      .get(name)!
      .payloadSchema.makeEffect(payload as never)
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
    const opened = openSession(group, urls, get(ready))
    get.addFinalizer(opened.close)
    return opened
  }).pipe(Atom.keepAlive)

  const answers = Atom.family(([name, payload]: readonly [string, unknown]) => {
    const atom: Atom.Atom<unknown> = Atom.readable((get) => {
      const input = validate("queries", name, payload)
      if (Exit.isFailure(input)) return AsyncResult.failure(input.cause)
      const { connection, queries, reportStatus } = get(session)
      const query = LiveQuery.make(connection, name, input.value, (result) => {
        get.setSelf(result)
        reportStatus()
      })
      queries.set(atom, query)
      get.addFinalizer(() => {
        query.close()
        queries.delete(atom)
        reportStatus()
      })
      return AsyncResult.initial(true)
    })
    return atom
  })

  // Not an `Atom.fn`, whose calls interrupt each other or share a result.
  const command = (name: string, optimistic?: (payload: unknown, update: unknown) => void) =>
    Atom.readable(({ registry }) => async (input: unknown) => {
      const request = validate("commands", name, { key: Commands.makeKey(), input })
      if (Exit.isFailure(request)) return request
      const { queries, send } = registry.get(session)
      // Collected first, so that an exception in `optimistic` leaves no update behind.
      const updates: Array<{ atom: object; apply: (answer: unknown) => unknown }> = []
      optimistic?.(input, (query: string, payload: unknown, apply: (answer: unknown) => unknown) => {
        updates.push({ atom: answers([query, payload]), apply })
      })
      const ends = updates.map(({ apply, atom }) => queries.get(atom)?.update(apply))
      const exit = await Effect.runPromiseExit(send(name, request.value as Commands.Request))
      for (const end of ends) end?.(Exit.isSuccess(exit))
      return exit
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
