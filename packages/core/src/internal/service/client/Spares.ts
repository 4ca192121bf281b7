/**
 * Opens and owns the connections of one `Dialer`. A _spare_ is a connection that nobody is using at the
 * moment, and there is at most one for each endpoint. A user, which is a `Connection` or `Subscriptions`,
 * claims a spare, and later releases or closes it. A spare that nobody claims is closed after a few seconds.
 *
 * A node that is slow must not get more work because it is slow. So a handshake continues when the client
 * gives up waiting for it and tries another node, and the client takes whichever handshake finishes first, as
 * in Happy Eyeballs (RFC 8305). The connection to a node that was not the leader is kept for a moment too,
 * because an election makes a client visit nodes again.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { ClientConnection, ConnectFailed, ConnectionHandler } from "../ports/RaftClientTransport.ts"

/** How long an unused connection stays open. It is short, because it costs the node a socket and pings. */
const maxIdleMillis = 5000

/**
 * What a node has said about the leader on one connection. It is kept from one user of the connection to the
 * next, because the node remembers it too: once it has redirected a connection, it forwards that connection's
 * commands.
 */
export interface RedirectHistory {
  /** The leader that the node last named when it refused a call, unless that is known to be out of date. */
  redirect: { readonly leader: NodeId; readonly leaderAt: string | null } | undefined
  /** How often a user has left because the node could neither name a leader nor forward to it. */
  deadEnds: number
}

/** An open connection. It remains a spare until it is claimed. */
export interface Spare extends ClientConnection {
  readonly endpoint: string
  readonly history: RedirectHistory
  /** Takes the connection into use. From now on, `handler` gets its answers and is told of its loss. */
  readonly claim: (handler: ConnectionHandler) => void
  /**
   * Makes the connection a spare again, or closes it if its endpoint already has one. No request may be
   * pending, because the next user numbers its requests from the start, and would take a late answer for its
   * own.
   */
  readonly release: () => void
  readonly close: () => void
}

type State =
  /** The handshake is running, or it was refused and nobody has seen the refusal yet. */
  | { readonly _tag: "Dialling" }
  /** The connection is open, and has had no user so far. */
  | { readonly _tag: "New" }
  | { readonly _tag: "Claimed"; readonly user: ConnectionHandler }
  /** The connection is open, and its last user has released it. */
  | { readonly _tag: "Released" }
  /** The final state. It makes the connection's fiber end, which closes the connection. */
  | { readonly _tag: "Closed" }

/** One connection, from its dial until its fiber has ended. */
interface Entry {
  readonly endpoint: string
  /** The outcome of the handshake. */
  readonly opened: Deferred.Deferred<Spare, ConnectFailed>
  /** Opened at each change of `state`, to wake the connection's fiber. */
  readonly hasChanged: Latch.Latch
  state: State
}

const isIdle = ({ state }: Entry): boolean => state._tag === "New" || state._tag === "Released"

const moveTo = (entry: Entry, state: State): void => {
  if (entry.state._tag === "Closed") return
  entry.state = state
  entry.hasChanged.openUnsafe()
}

/**
 * `dial` must have a deadline, because nothing here limits a handshake. A connection is closed at the latest
 * with the Scope of the `open` that has dialled it.
 */
export const make = (
  dial: (
    endpoint: string,
    handler: ConnectionHandler
  ) => Effect.Effect<ClientConnection, ConnectFailed, Scope.Scope>
) => {
  const entries = new Set<Entry>()

  /** Returns the spare of an endpoint, and dials if there is none. Interrupting it does not stop the dial. */
  const open = Effect.fnUntraced(function* (endpoint: string) {
    const existing = findSpare(endpoint)
    const hasOldHandshake = existing !== undefined && isIdle(existing)
    const entry = existing ?? (yield* startDial(endpoint))
    // Once a failure has been reported, forget it, so that the next `open` dials again.
    const spare = yield* Effect.tapError(Deferred.await(entry.opened), () =>
      Effect.sync(() => entries.delete(entry))
    )
    // The leader may have changed since an old handshake, so drop the address that it gave. The node
    // redirects the first command if necessary.
    return hasOldHandshake ? { ...spare, handshake: { ...spare.handshake, leaderAt: null } } : spare
  })

  /** The endpoint's idle connection, or its dial. */
  const findSpare = (endpoint: string) =>
    [...entries].find(
      (entry) => entry.endpoint === endpoint && (entry.state._tag === "Dialling" || isIdle(entry))
    )

  /**
   * Adds an entry, and forks its fiber. It is uninterruptible, because an entry without a fiber would stay in
   * `Dialling` forever.
   */
  const startDial = Effect.fnUntraced(function* (endpoint: string) {
    const entry: Entry = {
      endpoint,
      opened: Deferred.makeUnsafe(),
      hasChanged: Latch.makeUnsafe(),
      state: { _tag: "Dialling" }
    }
    entries.add(entry)
    yield* dialAndHold(entry).pipe(
      Effect.onError((cause) => Deferred.failCause(entry.opened, cause)),
      Effect.tapCauseIf(Cause.hasDies, (cause) =>
        Effect.logError(`The connection to ${endpoint} failed`, cause)
      ),
      // A refusal says what must be fixed, but the client may have moved on to another node by now. Keep the
      // entry for a while, so that the client sees the refusal when it comes back.
      Effect.catch(({ isRefusal }) => (isRefusal ? Effect.sleep(maxIdleMillis) : Effect.void)),
      Effect.ensuring(Effect.sync(() => entries.delete(entry))),
      Effect.forkScoped({ startImmediately: true })
    )
    return entry
  }, Effect.uninterruptible)

  /** The fiber of one connection. It opens it, and holds it until it is closed, lost or idle for too long. */
  const dialAndHold = Effect.fnUntraced(function* (entry: Entry) {
    const { endpoint, hasChanged } = entry
    const close = () => moveTo(entry, { _tag: "Closed" })
    const { handshake, send } = yield* dial(endpoint, {
      onAnswers: (answers) => {
        if (entry.state._tag === "Claimed") entry.state.user.onAnswers(answers)
      },
      onLost: (detail, options) => {
        // One reason why a node evicts a client is that its login is out of date. The spares were opened with
        // the same login, so close them before the user looks for its next connection.
        if (options?.isEvicted === true)
          for (const other of [...entries].filter(isIdle)) moveTo(other, { _tag: "Closed" })
        if (entry.state._tag === "Claimed") entry.state.user.onLost(detail, options)
        close()
      }
    })
    const claim = (user: ConnectionHandler) => moveTo(entry, { _tag: "Claimed", user })
    const release = () => moveTo(entry, { _tag: findSpare(endpoint) === undefined ? "Released" : "Closed" })
    const history = { redirect: undefined, deadEnds: 0 }
    moveTo(entry, { _tag: "New" })
    yield* Deferred.succeed(entry.opened, { endpoint, handshake, history, send, claim, release, close })
    while (entry.state._tag !== "Closed") {
      hasChanged.closeUnsafe()
      yield* isIdle(entry) ? Effect.timeoutOption(hasChanged.await, maxIdleMillis) : hasChanged.await
      const hasTimedOut = !hasChanged.isOpen()
      if (hasTimedOut) close()
    }
  }, Effect.scoped)

  /** Waits until one of the handshakes that are running now succeeds. If none does, it waits forever. */
  const awaitAny = Effect.suspend(() => {
    const dialling = [...entries].filter(({ state }) => state._tag === "Dialling")
    return Effect.raceAll([
      ...dialling.map(({ opened }) => Effect.catch(Deferred.await(opened), () => Effect.never)),
      Effect.never
    ])
  })

  /** An endpoint whose handshake has finished while nobody was waiting for it. */
  const findNeverUsed = (): string | undefined =>
    [...entries].find(({ state }) => state._tag === "New")?.endpoint

  return { open, awaitAny, findNeverUsed }
}
