/**
 * The connections that a client is not using at the moment, at most one for each endpoint.
 *
 * A node that is slow must not get more work because it is slow. So a handshake continues when the client
 * gives up waiting for it and tries another node, and the client takes it up when it comes back. The
 * connection to a node that was not the leader is kept for a moment too, because an election makes a client
 * visit nodes again.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { ClientConnection, ConnectFailed, ConnectionHandler } from "../ports/RaftClientTransport.ts"

/** How long an unused connection stays open. It costs its node a file and pings. */
const maxIdleMillis = 5000

/** An open connection. It remains a spare until it is claimed. */
export interface Spare extends ClientConnection {
  readonly claim: (handler: ConnectionHandler) => void
  /** Makes it a spare again. No request may be pending, because its next user counts ids from the start. */
  readonly release: () => void
  readonly close: () => void
}

type Opening = Deferred.Deferred<Spare, ConnectFailed>

/** Returns a function that finds or opens the spare of an endpoint. `dial` must have a deadline. */
export const make = (
  dial: (
    endpoint: string,
    handler: ConnectionHandler
  ) => Effect.Effect<ClientConnection, ConnectFailed, Scope.Scope>
) => {
  const spares = new Map<string, Opening>()
  /** For each open connection that has no user, the function that closes it. */
  const unused = new Set<() => void>()

  const remove = (endpoint: string, opening: Opening): void => {
    if (spares.get(endpoint) === opening) spares.delete(endpoint)
  }

  /** Opens a connection, and holds it until it is closed, lost or unused for too long. */
  const hold = Effect.fnUntraced(function* (endpoint: string, opening: Opening) {
    const changed = Latch.makeUnsafe()
    let user: ConnectionHandler | undefined
    let isClosed = false

    const claim = (handler: ConnectionHandler): void => {
      user = handler
      unused.delete(close)
      remove(endpoint, opening)
      changed.openUnsafe()
    }
    const close = (): void => {
      isClosed = true
      unused.delete(close)
      remove(endpoint, opening)
      changed.openUnsafe()
    }
    const release = (): void => {
      user = undefined
      if (isClosed || spares.has(endpoint)) return close()
      spares.set(endpoint, opening)
      unused.add(close)
      changed.openUnsafe()
    }

    const { handshake, send } = yield* dial(endpoint, {
      onAnswers: (answers) => user?.onAnswers(answers),
      onLost: (detail, options) => {
        // A node also evicts a client whose login is outdated, and the spares have the same login.
        if (options?.isEvicted === true) for (const closeUnused of unused) closeUnused()
        user?.onLost(detail, options)
        close()
      }
    })
    if (!isClosed) unused.add(close)
    yield* Deferred.succeed(opening, { handshake, send, claim, release, close })
    while (true) {
      if (isClosed) return
      changed.closeUnsafe()
      if (user !== undefined) yield* changed.await
      else if (Option.isNone(yield* Effect.timeoutOption(changed.await, maxIdleMillis)) && !changed.isOpen())
        close()
    }
  }, Effect.scoped)

  const start = (endpoint: string, opening: Opening) =>
    hold(endpoint, opening).pipe(
      Effect.onError((cause) => Deferred.failCause(opening, cause)),
      Effect.tapCauseIf(Cause.hasDies, (cause) =>
        Effect.logError(`The connection to ${endpoint} failed`, cause)
      ),
      // A refusal says what the user must fix, so it waits for a client that is trying another node.
      Effect.catch(({ isRefusal }) => (isRefusal ? Effect.sleep(maxIdleMillis) : Effect.void)),
      Effect.ensuring(Effect.sync(() => remove(endpoint, opening))),
      Effect.forkScoped({ startImmediately: true })
    )

  const findOrStart = (endpoint: string) =>
    Effect.suspend(() => {
      const found = spares.get(endpoint)
      const opening: Opening = found ?? Deferred.makeUnsafe()
      spares.set(endpoint, opening)
      return Effect.as(found === undefined ? start(endpoint, opening) : Effect.void, opening)
    }).pipe(Effect.uninterruptible)

  return Effect.fnUntraced(function* (endpoint: string) {
    const known = spares.get(endpoint)
    const isOld = known !== undefined && Deferred.isDoneUnsafe(known)
    const opening = yield* findOrStart(endpoint)
    const spare = yield* Effect.tapError(Deferred.await(opening), () =>
      Effect.sync(() => remove(endpoint, opening))
    )
    // The leader may have changed since the handshake. The node redirects the first command if necessary.
    return isOld ? { ...spare, handshake: { ...spare.handshake, leaderAt: null } } : spare
  })
}
