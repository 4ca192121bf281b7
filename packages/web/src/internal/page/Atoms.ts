/** The atoms of `MachineAtoms.make`, which has their types and their documentation. */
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
import * as Connection from "./Connection.ts"
import * as Lists from "./Lists.ts"
import * as LiveQueries from "./LiveQueries.ts"
import * as Payloads from "./Payloads.ts"
import * as Session from "./Session.ts"
import * as Subscriptions from "./Subscriptions.ts"
import type * as View from "./View.ts"

type Apply = (answer: unknown, read: (query: string, payload: unknown) => unknown) => unknown

type Open = (current: Session.Session, onChange: (result: View.Result) => void) => Subscriptions.Source

interface ListOptions {
  readonly cursor: Lists.Definition["cursor"]
  readonly pageSize?: number | undefined
}

const listSchema = OptionSchema.struct<ListOptions>()({
  cursor: OptionSchema.Callback,
  pageSize: OptionSchema.count(50)
})

const schema = OptionSchema.struct<Omit<Connection.Target, "group">>()({
  urls: Schema.Array(Schema.String).check(
    Schema.isMinLength(1, { expected: "the URL of at least one server" })
  ),
  token: Schema.optional(OptionSchema.Callback)
})

const toSocketUrl = (url: string, base: string | undefined): string => {
  const resolved = URL.canParse(url, base) ? new URL(url, base).href.replace(/^http/, "ws") : ""
  if (/^wss?:[^#]*$/.test(resolved)) return resolved
  throw new Error(`MachineAtoms.make: "${url}" is invalid; expected a URL such as "wss://example.com/board"`)
}

/** The atom for an invalid payload. */
const refusals = Atom.family((message: string) =>
  Atom.writable(() => AsyncResult.fail(Connection.makeError(400, "none", message)), constVoid)
)

/**
 * The atoms that open a session, and replace it. No session outlasts its last user by more than its unused
 * answers may.
 */
const makeSessions = (contract: Contract, options: Omit<Connection.Target, "group">) => {
  OptionSchema.decodeOrThrow(schema, options)
  // A server that renders the page has no location, but does not connect either.
  const base = globalThis.location?.href
  for (const url of options.urls) toSocketUrl(url, base ?? "http://localhost")
  const listUrls = () => options.urls.map((url) => toSocketUrl(url, base))
  const group = Rpcs.make(contract)
  const decoders = LiveQueries.makeDecoders(contract)

  // Setting this atom replaces the session. `Atom.make` would add the code for Effects and Streams to the
  // page.
  const ready = Atom.writable(
    () => Latch.makeUnsafe(true),
    (context, latch: Latch.Latch) => context.setSelf(latch)
  ).pipe(Atom.keepAlive)

  const otherTabs = Atom.readable((get) => {
    const channel = new BroadcastChannel(`effect-raft ${listUrls().toSorted().join(" ")}`)
    channel.addEventListener("message", () => Session.runBatch(() => get.refresh(session)))
    get.addFinalizer(() => channel.close())
    return channel
  })

  const session: Atom.Atom<Session.Session> = Atom.readable((get) => {
    get(otherTabs)
    const opened = Session.open({ ...options, group, urls: listUrls() }, decoders, get(ready))
    get.addFinalizer(opened.close)
    return opened
  }).pipe(Atom.setIdleTTL(Subscriptions.keepMillis))

  const reconnect = Atom.readable(({ registry }) => async (changeUser?: () => Promise<unknown>) => {
    const [previous, changed] = [registry.get(ready), Latch.makeUnsafe()]
    Session.runBatch(() => registry.set(ready, changed))
    try {
      await Effect.runPromise(previous.await)
      return await changeUser?.()
    } finally {
      changed.openUnsafe()
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a BroadcastChannel has no such argument
      registry.get(otherTabs).postMessage("reconnect")
    }
  })

  return { session, reconnect }
}

export const make = (contract: Contract, options: Omit<Connection.Target, "group">) => {
  const { reconnect, session } = makeSessions(contract, options)
  const findCodec = Payloads.make(contract)

  /**
   * The name by which an optimistic update finds a live query or a list. An invalid payload has one that none
   * of them has.
   */
  const toKey = (name: string, json: string) => `${name} ${json}`
  const findKey = (name: string, payload: unknown) =>
    toKey(
      name,
      Exit.match(findCodec("queries", name).encode(payload), { onSuccess: String, onFailure: () => "" })
    )

  /** Gives equal payloads the same atom, which has no answer while a server renders the page. */
  const byPayload = (makeAtom: (name: string, json: string) => Atom.Atom<View.Result>) => {
    const atoms = Atom.family(([name, json]: readonly [string, string]) =>
      Atom.withServerValueInitial(makeAtom(name, json))
    )
    return (name: string, payload: unknown) =>
      Exit.match(findCodec("queries", name).encode(payload), {
        onSuccess: (json) => atoms([name, json]),
        onFailure: (cause) => refusals((Cause.squash(cause) as Error).message)
      })
  }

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

  let lists = 0
  const list = (name: string, options: ListOptions) => {
    const { cursor } = options
    const { pageSize } = OptionSchema.decodeOrThrow(listSchema, options, name)
    const codec = findCodec("queries", name)
    const missing = Lists.fields.find((field) => !codec.fields.includes(field))
    if (missing !== undefined)
      throw new Error(
        `${name} is not a list: its payload needs the optional fields ${Lists.fields.join(", ")}, but lacks ${missing}`
      )
    const number = ++lists
    const atoms = byPayload((_, json) => {
      const key = toKey(name, json)
      const id = `${number} ${key}`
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
      const askAgain = () => get.refreshSelf()
      callerListeners.add(askAgain)
      get.addFinalizer(() => {
        callerListeners.delete(askAgain)
        fiber.interruptUnsafe()
      })
      return AsyncResult.initial(true)
    })
  )

  // Not an `Atom.fn`, whose calls interrupt each other or share a result.
  const command = (name: string, optimistic?: (payload: unknown, update: unknown) => void) => {
    const codec = findCodec("commands", name)
    const send = Atom.readable(({ registry }) => async (payload: unknown) => {
      const json = codec.encode(payload)
      if (Exit.isFailure(json)) return json
      // Collected first, so that an exception in `optimistic` leaves no update behind.
      const updates: Array<View.Update> = []
      optimistic?.(codec.decode(json.value), (query: string, ofQuery: unknown, apply: Apply) => {
        updates.push({
          key: findKey(query, ofQuery),
          apply: (answer, read) => apply(answer, (other, ofOther) => read(findKey(other, ofOther)))
        })
      })
      const unmount = registry.mount(session)
      return await Effect.runPromiseExit(
        registry.get(session).commands.send(name, json.value, updates)
      ).finally(unmount)
    })
    // A page that can send a command keeps its socket, and so knows its caller during an outage.
    return Atom.readable((get) => {
      get.mount(session)
      return get(send)
    }).pipe(Atom.withServerValue((get) => get(send)))
  }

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
