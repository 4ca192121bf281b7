/**
 * The connections that a client is not using at the moment, at most one for each endpoint.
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

/** How long an unused connection stays open. It costs its node a file and pings. */
const maxIdleMillis = 5000

/**
 * What a node has answered on a connection. It outlives the connection's users, because the node remembers
 * too.
 */
export interface History {
  /**
   * The leader that the node last named when it refused a call. Since then, it may be forwarding commands.
   */
  redirect: { readonly leader: NodeId; readonly leaderAt: string | null } | undefined
  /** How often a user has left because the node could neither name a leader nor forward to it. */
  deadEnds: number
}

/** An open connection. It remains a spare until it is claimed. */
export interface Spare extends ClientConnection {
  readonly endpoint: string
  readonly history: History
  readonly claim: (handler: ConnectionHandler) => void
  /** Makes it a spare again. No request may be pending, because its next user counts ids from the start. */
  readonly release: () => void
  readonly close: () => void
}

type State =
  /** The handshake is running, or it was refused and nobody has seen the refusal yet. */
  | { readonly _tag: "Dialling" }
  /** The connection has had no user so far. */
  | { readonly _tag: "New" }
  | { readonly _tag: "Claimed"; readonly user: ConnectionHandler }
  | { readonly _tag: "Released" }
  | { readonly _tag: "Closed" }

/** One connection, from its dial until its fiber has ended. */
interface Slot {
  readonly endpoint: string
  readonly opened: Deferred.Deferred<Spare, ConnectFailed>
  readonly changed: Latch.Latch
  state: State
}

const isIdle = ({ state }: Slot): boolean => state._tag === "New" || state._tag === "Released"

const moveTo = (slot: Slot, state: State): void => {
  if (slot.state._tag === "Closed") return
  slot.state = state
  slot.changed.openUnsafe()
}

/** `dial` must have a deadline. Connections are closed with the Scope at the latest. */
export const make = (
  dial: (
    endpoint: string,
    handler: ConnectionHandler
  ) => Effect.Effect<ClientConnection, ConnectFailed, Scope.Scope>
) => {
  const slots = new Set<Slot>()

  const findSpare = (endpoint: string) =>
    [...slots].find((slot) => slot.endpoint === endpoint && (slot.state._tag === "Dialling" || isIdle(slot)))

  /** Opens a connection, and holds it until it is closed, lost or unused for too long. */
  const hold = Effect.fnUntraced(function* (slot: Slot) {
    const { changed, endpoint } = slot
    const close = () => moveTo(slot, { _tag: "Closed" })
    const { handshake, send } = yield* dial(endpoint, {
      onAnswers: (answers) => {
        if (slot.state._tag === "Claimed") slot.state.user.onAnswers(answers)
      },
      onLost: (detail, options) => {
        // A node also evicts a client whose login is outdated, and the spares have the same login.
        if (options?.isEvicted === true)
          for (const other of [...slots].filter(isIdle)) moveTo(other, { _tag: "Closed" })
        if (slot.state._tag === "Claimed") slot.state.user.onLost(detail, options)
        close()
      }
    })
    const claim = (user: ConnectionHandler) => moveTo(slot, { _tag: "Claimed", user })
    const release = () => moveTo(slot, { _tag: findSpare(endpoint) === undefined ? "Released" : "Closed" })
    const history = { redirect: undefined, deadEnds: 0 }
    moveTo(slot, { _tag: "New" })
    yield* Deferred.succeed(slot.opened, { endpoint, handshake, history, send, claim, release, close })
    while (slot.state._tag !== "Closed") {
      changed.closeUnsafe()
      yield* isIdle(slot) ? Effect.timeoutOption(changed.await, maxIdleMillis) : changed.await
      if (!changed.isOpen()) close()
    }
  }, Effect.scoped)

  const start = Effect.fnUntraced(function* (endpoint: string) {
    const slot: Slot = {
      endpoint,
      opened: Deferred.makeUnsafe(),
      changed: Latch.makeUnsafe(),
      state: { _tag: "Dialling" }
    }
    slots.add(slot)
    yield* hold(slot).pipe(
      Effect.onError((cause) => Deferred.failCause(slot.opened, cause)),
      Effect.tapCauseIf(Cause.hasDies, (cause) =>
        Effect.logError(`The connection to ${endpoint} failed`, cause)
      ),
      // A refusal says what the user must fix, so it waits for a client that is trying another node.
      Effect.catch(({ isRefusal }) => (isRefusal ? Effect.sleep(maxIdleMillis) : Effect.void)),
      Effect.ensuring(Effect.sync(() => slots.delete(slot))),
      Effect.forkScoped({ startImmediately: true })
    )
    return slot
  }, Effect.uninterruptible)

  /** Finds or opens the spare of an endpoint. */
  const open = Effect.fnUntraced(function* (endpoint: string) {
    const known = findSpare(endpoint)
    const isOld = known !== undefined && isIdle(known)
    const slot = known ?? (yield* start(endpoint))
    const spare = yield* Effect.tapError(Deferred.await(slot.opened), () =>
      Effect.sync(() => slots.delete(slot))
    )
    // The leader may have changed since the handshake. The node redirects the first command if necessary.
    return isOld ? { ...spare, handshake: { ...spare.handshake, leaderAt: null } } : spare
  })

  /** Waits for the first of the handshakes that are running now to succeed, which may never happen. */
  const awaitAny = Effect.suspend(() => {
    const dialling = [...slots].filter(({ state }) => state._tag === "Dialling")
    return Effect.raceAll([
      ...dialling.map(({ opened }) => Effect.catch(Deferred.await(opened), () => Effect.never)),
      Effect.never
    ])
  })

  /** An endpoint whose handshake has finished while nobody was waiting for it. */
  const findNew = (): string | undefined => [...slots].find(({ state }) => state._tag === "New")?.endpoint

  return { open, awaitAny, findNew }
}
