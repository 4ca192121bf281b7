/**
 * A browser page's connection to its servers. `make` keeps one WebSocket open. When that socket ends, the
 * page _moves_: after a backoff it connects to the next server in its list, and it never gives up.
 *
 * - The _caller_ of a socket is the id of the user who was logged in when it was opened, or `null` for a
 *   visitor. It never changes, so a new login needs a new socket.
 * - A server ends each socket after some time. Shortly before that, the page _renews_ it: it opens another
 *   socket to the same server, and switches to that one.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type { ApiError } from "../../ApiError.ts"
import { backOff, makeError } from "./CallErrors.ts"
import * as OpenSocket from "./OpenSocket.ts"

const neverConnected = makeError(
  503,
  "none",
  "The page has not reached a server yet; try again when it is connected."
)

/** If the page has spent this long on one server, connecting included, the backoff starts over. */
const stableMillis = 5_000

/**
 * The pauses between checks for a new login. They grow long, because each check costs the server a handshake
 * and a lookup of the session, and a page may stay denied for hours.
 */
const loginCheckBackoff = { baseMillis: 1_000, maxMillis: 30_000 }

/**
 * The limits of the timeout for opening a socket. Opening takes three round trips with TLS, so with a short
 * timeout a page on a slow link never connects, but a long one keeps every page waiting at a dead server. So
 * an attempt gets twice the time that the previous one took, within these limits.
 */
const openTimeout = { minMillis: 3_000, maxMillis: 12_000 }

const tokenTimeoutMillis = 10_000

/**
 * How long a renewal lasts after the switch to the new socket. If the live queries have not answered on that
 * socket by then, the page reports that it has lost its server.
 */
const renewalMillis = 3_000

export interface Target {
  /** The RPCs that the servers offer. */
  readonly group: OpenSocket.Group
  readonly urls: ReadonlyArray<string>
  readonly token?: GetToken | undefined
}

export type GetToken = (options: { readonly forceRefresh: boolean }) => Token | Promise<Token>
type Token = string | null | undefined

interface Listeners {
  /** A socket has opened or ended. */
  readonly onChange: () => void
  /** `isRenewing` has become false. */
  readonly onRenewalEnd: () => void
  /** A socket has a different caller than the one before it. Runs before anything is sent on that socket. */
  readonly onCallerChange: () => void
  /** Whether a live query shows a denial. The page keeps looking for a new login meanwhile. */
  readonly isDenied: () => boolean
}

/**
 * Makes the function that opens a socket with the page's token, and returns `undefined` if that fails.
 *
 * A socket that is anonymous by accident would look like a logout, and the page would drop its query results
 * and pending commands. So if the server does not recognize the token, which may have expired, this tries
 * once more with a refreshed one. And if `getToken` fails or times out, no socket is opened.
 */
const makeOpener = ({ group, token: getToken }: Target) => {
  /** The timeout for the next attempt to open a socket. Each attempt adjusts it (see `openTimeout`). */
  let timeoutMillis = openTimeout.minMillis
  const openWith = Effect.fnUntraced(function* (url: string, token: string | undefined) {
    const startMillis = yield* Clock.currentTimeMillis
    const socket = yield* OpenSocket.open(group, url, token, timeoutMillis)
    const tookMillis = (yield* Clock.currentTimeMillis) - startMillis
    // A failed attempt never shortens the timeout: a server that refuses at once says nothing about the link.
    const minMillis = socket === undefined ? timeoutMillis : openTimeout.minMillis
    timeoutMillis = Math.min(openTimeout.maxMillis, Math.max(minMillis, 2 * tookMillis))
    return socket
  })

  const fetchToken = (options: Parameters<GetToken>[0]) =>
    getToken === undefined
      ? Effect.undefined
      : Effect.timeout(
          Effect.tryPromise(async () => (await getToken(options)) || undefined),
          tokenTimeoutMillis
        )

  return Effect.fnUntraced(
    function* (url: string) {
      const token = yield* fetchToken({ forceRefresh: false })
      const socket = yield* openWith(url, token)
      const isTokenRejected = token !== undefined && socket !== undefined && socket.caller === null
      if (!isTokenRejected) return socket
      yield* socket.close
      const refreshedToken = yield* fetchToken({ forceRefresh: true })
      return yield* openWith(url, refreshedToken)
    },
    Effect.catch((error) =>
      Effect.as(Effect.logWarning("The page could not get its token", error), undefined)
    )
  )
}

/** Makes a connection, which does nothing until its `run` is started. */
export const make = (target: Target, { isDenied, onCallerChange, onChange, onRenewalEnd }: Listeners) => {
  const { urls } = target
  const open = makeOpener(target)
  /** The latest socket. It stays here after it has ended, until the next one is in use. */
  let current: OpenSocket.OpenSocket | undefined
  /** The caller of the first socket. It fails if each server has been tried once without success. */
  const firstCaller = Deferred.makeUnsafe<string | null, ApiError>()
  /** Released each time a socket is put to use, to wake the fibers in `awaitSocket`. It never stays open. */
  const socketReady = Latch.makeUnsafe()
  /**
   * Open while the page should look for a new login. `checkLogin` opens it, and `awaitNewLogin` closes it.
   */
  const denied = Latch.makeUnsafe()
  const isOpen = () => current !== undefined && !Latch.isOpen(current.ended)

  /**
   * Completes when the page's login is no longer that of `caller`.
   *
   * A socket keeps the login with which it was opened, so its calls can still be denied after the user has
   * logged in and got a new cookie. After a denial, this therefore opens a second socket, only to see which
   * caller it gets. Replacing the page's socket at each check instead would interrupt the calls that work.
   */
  const awaitNewLogin = Effect.fnUntraced(function* (url: string, caller: string | null) {
    yield* denied.close
    for (let checks = 0; ; checks++) {
      yield* denied.await
      yield* backOff(checks, loginCheckBackoff)
      // Unless a live query still shows a denial, this check is the last until another call is denied.
      if (!isDenied()) yield* denied.close
      const probe = yield* Effect.scoped(open(url))
      if (probe !== undefined && probe.caller !== caller) return
    }
  })

  /** Whether the page is replacing a healthy socket, which it does not count as an outage. */
  let isRenewing = false
  const endRenewal = Effect.sync(() => {
    if (!isRenewing) return
    isRenewing = false
    onRenewalEnd()
  })

  /**
   * Waits until a socket is due for renewal, and returns its replacement. On the way, it ends the renewal
   * that brought this socket, if there was one.
   *
   * The page keeps using the old socket while the new one opens. If that fails, this never returns, and the
   * page uses the old socket until the server ends it.
   */
  const renew = Effect.fnUntraced(function* (url: string, { renewAfterMillis }: OpenSocket.OpenSocket) {
    const settleMillis = Math.min(renewalMillis, renewAfterMillis)
    yield* Effect.delay(endRenewal, settleMillis)
    const next = yield* Effect.delay(open(url), renewAfterMillis - settleMillis)
    if (next === undefined) return yield* Effect.never
    isRenewing = true
    return next
  })

  /**
   * Makes `socket` the page's socket until it ends, a new login is found, or it is renewed. Returns its
   * replacement if it was renewed, and otherwise `undefined`.
   */
  const use = Effect.fnUntraced(function* (url: string, socket: OpenSocket.OpenSocket) {
    if (current !== undefined && current.caller !== socket.caller) onCallerChange()
    current = socket
    const endAtNewLogin = Effect.andThen(awaitNewLogin(url, socket.caller), socket.ended.open)
    // Start it at once: it begins by closing `denied`, which must not erase a denial on the new socket.
    const loginCheck = yield* Effect.forkChild(endAtNewLogin, { startImmediately: true })
    yield* Deferred.succeed(firstCaller, socket.caller)
    yield* socketReady.release
    onChange()
    const next = yield* Effect.raceFirst(Effect.as(socket.ended.await, undefined), renew(url, socket))
    yield* socket.ended.open
    onChange()
    yield* Fiber.interrupt(loginCheck)
    yield* socket.close
    return next
  })

  /** Uses one server, through any number of renewals, until a socket fails to open or ends without one. */
  const useServer = Effect.fnUntraced(function* (url: string) {
    let socket = yield* open(url)
    while (socket !== undefined) socket = yield* use(url, socket)
  }, Effect.scoped)

  /** Uses the servers in turn, until it is interrupted. */
  const run = Effect.gen(function* () {
    /** The number of attempts in a row that lasted less than `stableMillis`. */
    let failures = 0
    for (let attempt = 0; ; attempt++) {
      const startMillis = yield* Clock.currentTimeMillis
      yield* useServer(urls[attempt % urls.length]!)
      yield* endRenewal
      // Each server has been tried once. This has no effect if one of them gave the page a socket.
      if (attempt === urls.length - 1) yield* Deferred.fail(firstCaller, neverConnected)
      const lastedMillis = (yield* Clock.currentTimeMillis) - startMillis
      failures = lastedMillis >= stableMillis ? 0 : failures + 1
      yield* backOff(failures)
    }
  })

  const awaitSocket: Effect.Effect<OpenSocket.OpenSocket> = Effect.suspend(() =>
    isOpen() ? Effect.succeed(current!) : Effect.andThen(socketReady.await, awaitSocket)
  )

  /**
   * Returns the user on whose behalf the page acts now: the caller of its latest socket. A new page waits for
   * its first socket, but fails once it has tried each server. If it waited through a long outage, someone
   * else might log in meanwhile, and a waiting command would be sent in their name.
   */
  const findCaller = () =>
    current === undefined ? Deferred.await(firstCaller) : Effect.succeed(current.caller)

  /** Starts looking for a new login. Call it when the server has denied a call. */
  const checkLogin = (): void => {
    denied.openUnsafe()
  }

  /** Ends the current socket, so that the page connects to the next server. */
  const move = (): void => {
    current?.ended.openUnsafe()
  }

  return { run, awaitSocket, isOpen, isRenewing: () => isRenewing, findCaller, checkLogin, move }
}

export type Connection = ReturnType<typeof make>
