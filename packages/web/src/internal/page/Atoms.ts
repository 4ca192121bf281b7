/**
 * Implements the atoms of `MachineAtoms.make`. Their types, and what they promise, are documented there.
 *
 * The work is done by a `Session`, which holds the page's socket, live queries and pending commands. Each
 * atom registry has its own session, which is itself the value of an atom. The other atoms depend on that
 * one, so when a login or logout replaces the session, they all start over.
 *
 * In this file, `json` is the text of a payload (see `Payloads`).
 */
import type { Contract } from "@effect-raft/core/Contract"
import { OptionSchema } from "@effect-raft/core/unstable-page"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Atom from "effect/reactivity/Atom"
import * as Rpcs from "../Rpcs.ts"
import * as CallErrors from "./CallErrors.ts"
import type * as Connection from "./Connection.ts"
import * as Lists from "./Lists.ts"
import * as LiveQueries from "./LiveQueries.ts"
import * as Payloads from "./Payloads.ts"
import * as Session from "./Session.ts"
import * as Subscriptions from "./Subscriptions.ts"
import type * as View from "./View.ts"

/** The function with which an optimistic update changes an answer (see `MachineAtoms.Update`). */
type Apply = (answer: unknown, read: (query: string, payload: unknown) => unknown) => unknown

/** Starts a live query or a list in the `current` session. */
type Open = (current: Session.Session, onChange: (result: View.Result) => void) => Subscriptions.Source

type Options = Omit<Connection.Target, "group">

interface ListOptions {
  readonly cursor: Lists.Definition["cursor"]
  readonly pageSize?: number | undefined
}

const listSchema = OptionSchema.struct<ListOptions>()({
  cursor: OptionSchema.Callback,
  pageSize: OptionSchema.count(50)
})

const optionsSchema = OptionSchema.struct<Options>()({
  urls: Schema.Array(Schema.String).check(
    Schema.isMinLength(1, { expected: "the URL of at least one server" })
  ),
  token: Schema.optional(OptionSchema.Callback)
})

/**
 * Resolves a URL against `base`, and turns `http` into `ws`. Throws if a WebSocket would not accept the
 * result.
 */
const toSocketUrl = (url: string, base: string | undefined): string => {
  const resolved = URL.canParse(url, base) ? new URL(url, base).href.replace(/^http/, "ws") : ""
  if (/^wss?:[^#]*$/.test(resolved)) return resolved
  throw new Error(`MachineAtoms.make: "${url}" is invalid; expected a URL such as "wss://example.com/board"`)
}

/** The atom for a payload that is invalid. It is writable because it may stand in for the atom of a list. */
const invalidPayloadAtom = Atom.family((message: string) =>
  Atom.writable(() => AsyncResult.fail(CallErrors.makeError(400, "none", message)), constVoid)
)

/** Checks the options, and makes the atom that holds the session and the one that replaces it. */
const makeSessionAtoms = (contract: Contract, options: Options) => {
  OptionSchema.decodeOrThrow(optionsSchema, options)
  // Check the URLs now, so that an invalid one throws in `make`. During server-side rendering there is no
  // `location`, but nothing connects either, so any base will do for the check.
  const base = globalThis.location?.href
  for (const url of options.urls) toSocketUrl(url, base ?? "http://localhost")
  const listUrls = () => options.urls.map((url) => toSocketUrl(url, base))
  const group = Rpcs.make(contract)
  const decoders = LiveQueries.makeDecoders(contract)

  // Holds the latch for which a session waits before it connects. `session` depends on this atom, so setting
  // a new latch replaces the session. We avoid `Atom.make`, which would add the code for Effects and Streams
  // to the page's bundle.
  const ready = Atom.writable(
    () => Latch.makeUnsafe(true),
    (context, latch: Latch.Latch) => context.setSelf(latch)
  ).pipe(Atom.keepAlive)

  /**
   * Tabs share their cookies. Through this channel, a tab tells the others with the same `urls` to replace
   * their sessions after a login or logout.
   */
  const otherTabs = Atom.readable((get) => {
    const channel = new BroadcastChannel(`effect-raft ${listUrls().toSorted().join(" ")}`)
    channel.addEventListener("message", () => Session.runBatch(() => get.refresh(session)))
    get.addFinalizer(() => channel.close())
    return channel
  })

  /**
   * After its last use, the session stays open for `keepMillis`, the time for which unused live queries are
   * kept.
   */
  const session: Atom.Atom<Session.Session> = Atom.readable((get) => {
    // Listen to the other tabs for as long as there is a session.
    get(otherTabs)
    const opened = Session.open({ ...options, group, urls: listUrls() }, decoders, get(ready))
    get.addFinalizer(opened.close)
    return opened
  }).pipe(Atom.setIdleTTL(Subscriptions.keepMillis))

  /** Holds the function that replaces the session, and runs the application's login or logout in between. */
  const reconnect = Atom.readable(({ registry }) => async (changeUser?: () => Promise<unknown>) => {
    const previousChange = registry.get(ready)
    const thisChange = Latch.makeUnsafe()
    // Close the old session before the login changes. The new one connects only afterwards.
    Session.runBatch(() => registry.set(ready, thisChange))
    try {
      // If an earlier `reconnect` is still changing the user, let it finish first.
      await Effect.runPromise(previousChange.await)
      return await changeUser?.()
    } finally {
      thisChange.openUnsafe()
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a BroadcastChannel has no such argument
      registry.get(otherTabs).postMessage("reconnect")
    }
  })

  return { session, reconnect }
}

export const make = (contract: Contract, options: Options) => {
  const { reconnect, session } = makeSessionAtoms(contract, options)
  const findCodec = Payloads.make(contract)

  /** The key by which an optimistic update finds the answer of a live query or a list. */
  const toKey = (name: string, json: string) => `${name} ${json}`
  /** An invalid payload gets a key that no answer has, so an update for it does nothing. */
  const findKey = (name: string, payload: unknown) =>
    toKey(
      name,
      Exit.match(findCodec("queries", name).encode(payload), { onSuccess: String, onFailure: () => "" })
    )

  /**
   * Returns the function that finds the atom for a query and its payload. Equal payloads get the same atom,
   * which `makeAtom` makes when it is first needed. During server-side rendering, the atom has no answer.
   */
  const byPayload = (makeAtom: (name: string, json: string) => Atom.Atom<View.Result>) => {
    const atoms = Atom.family(([name, json]: readonly [string, string]) =>
      Atom.withServerValueInitial(makeAtom(name, json))
    )
    return (name: string, payload: unknown) =>
      Exit.match(findCodec("queries", name).encode(payload), {
        onSuccess: (json) => atoms([name, json]),
        onFailure: (cause) => invalidPayloadAtom((Cause.squash(cause) as Error).message)
      })
  }

  /**
   * The body of a live query's or list's atom. It follows the subscription `id` until the atom is disposed or
   * rebuilt.
   */
  const subscribe = (get: Atom.AtomContext, id: string, open: Open): View.Result => {
    const current = get(session)
    const listener = (result: View.Result) => get.setSelf(result)
    get.addFinalizer(() => current.subscriptions.leave(id, listener))
    return current.subscriptions.join(id, (onChange) => open(current, onChange), listener)
  }

  const live = byPayload((name, json) => {
    const key = toKey(name, json)
    const open: Open = ({ queries }, onChange) => {
      const answer: View.Answer = { key, queries: new Set(), read: () => query.shown, onChange }
      const { query, remove } = queries.add(answer, name, JSON.parse(json))
      return { answer, first: query.shown, close: remove }
    }
    return Atom.readable((get) => subscribe(get, key, open))
  })

  /**
   * Numbers the lists. Two lists of one query may differ in their options, so they must not share a
   * subscription.
   */
  let lastListNumber = 0
  const list = (name: string, options: ListOptions) => {
    const { cursor } = options
    const { pageSize } = OptionSchema.decodeOrThrow(listSchema, options, name)
    const codec = findCodec("queries", name)
    const missing = Lists.fields.find((field) => !codec.fields.includes(field))
    if (missing !== undefined)
      throw new Error(
        `${name} is not a list: its payload needs the optional fields ${Lists.fields.join(", ")}, but lacks ${missing}`
      )
    lastListNumber++
    const listNumber = lastListNumber
    const atoms = byPayload((_, json) => {
      const key = toKey(name, json)
      const id = `${listNumber} ${key}`
      const open: Open = (current, onChange) =>
        Lists.open(current, { name, codec, cursor, pageSize }, { key, json }, onChange)
      return Atom.writable(
        (get) => subscribe(get, id, open),
        (context) => context.get(session).subscriptions.loadMore(id)
      )
    })
    return (payload: unknown) => atoms(name, payload)
  }

  const once = byPayload((name, json) =>
    Atom.readable((get): View.Result => {
      const { askOnce, callerListeners } = get(session)
      const show = (exit: Exit.Exit<unknown, unknown>) =>
        Session.runBatch(() => get.setSelf(AsyncResult.fromExit(exit)))
      const fiber = Effect.runFork(Effect.map(Effect.exit(askOnce(name, JSON.parse(json))), show))
      // A different user must not see the previous one's answer.
      const askAgain = () => get.refreshSelf()
      callerListeners.add(askAgain)
      get.addFinalizer(() => {
        callerListeners.delete(askAgain)
        fiber.interruptUnsafe()
      })
      return AsyncResult.initial(true)
    })
  )

  // A command's atom holds a plain function. With `Atom.fn`, concurrent calls would interrupt each other or
  // share one result.
  const command = (name: string, optimistic?: (payload: unknown, update: unknown) => void) => {
    const codec = findCodec("commands", name)
    const send = Atom.readable(({ registry }) => async (payload: unknown) => {
      const encoded = codec.encode(payload)
      if (Exit.isFailure(encoded)) return encoded
      const json = encoded.value
      // Collect all updates before any is shown, so that an exception in `optimistic` leaves none behind.
      const updates: Array<View.Update> = []
      const addUpdate = (query: string, queryPayload: unknown, apply: Apply) => {
        updates.push({
          key: findKey(query, queryPayload),
          apply: (answer, readByKey) =>
            apply(answer, (otherQuery, otherPayload) => readByKey(findKey(otherQuery, otherPayload)))
        })
      }
      // The updates run again on each new state, so they get a copy of the payload that the application
      // cannot modify later.
      optimistic?.(codec.decode(json), addUpdate)
      // Keep the session open until the command ends, even if the page stops using all its atoms.
      const unmount = registry.mount(session)
      return await Effect.runPromiseExit(registry.get(session).commands.send(name, json, updates)).finally(
        unmount
      )
    })
    // While this atom is in use, keep the session open even without a live query. The page then knows who is
    // logged in, and so can accept a command during an outage. Server-side rendering opens no session.
    return Atom.readable((get) => {
      get.mount(session)
      return get(send)
    }).pipe(Atom.withServerValue((get) => get(send)))
  }

  /**
   * Makes an atom that follows a status of the session. `onServer` is its value during server-side rendering.
   */
  const makeStatus = <A>(read: (current: Session.Session) => A, onServer: A) =>
    Atom.readable((get) => {
      const current = get(session)
      const listener = () => get.setSelf(read(current))
      current.statusListeners.add(listener)
      get.addFinalizer(() => current.statusListeners.delete(listener))
      return read(current)
    }).pipe(Atom.withServerValue(() => onServer))

  const isConnected = makeStatus((current) => current.isConnected(), false)
  const pendingCommands = makeStatus(({ commands }) => commands.countPending(), 0)

  return { live, list, once, command, isConnected, pendingCommands, reconnect }
}
