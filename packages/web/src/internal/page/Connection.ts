/** Keeps one socket open, to the servers in turn, and knows whose login it has. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Predicate from "effect/Predicate"
import type { ApiError } from "../../ApiError.ts"
import * as OpenSocket from "./OpenSocket.ts"

const isOverloaded = (error: unknown) => isApiError(error) && error.isOverloaded === true

/**
 * Whether a call moves the page to the next server after so many 503 or 504 in a row. If that has not helped
 * three times, it does so rarely, because each move interrupts the calls that work. It also rarely leaves an
 * overloaded server: a move costs a login and all live queries again, and the next server is likely to be as
 * busy.
 */
export const shouldMove = (failures: number, error: unknown) =>
  failures % (failures <= 9 && !isOverloaded(error) ? 3 : 20) === 0

/** A socket that has lasted so long resets the backoff. */
const stableMillis = 5_000

export const makeError = (status: number, outcome: ApiError["outcome"], message: string): ApiError => ({
  _tag: "ApiError",
  status,
  outcome,
  message
})

export const noReply = makeError(504, "unknown", "No server responded in time.")

export const isApiError = (error: unknown): error is ApiError => Predicate.isTagged(error, "ApiError")

/** The server gives a `RaftError` one of these statuses only if it `isRetryable`. */
export const isRetryable = (error: unknown) => isApiError(error) && [503, 504].includes(error.status)

export const isDenial = (error: unknown) => isApiError(error) && [401, 403].includes(error.status)

const neverConnected = makeError(
  503,
  "none",
  "The page has not reached a server yet; try again when it is connected."
)

/**
 * The declared error or `ApiError` of a failed call. A server that stops can end its calls with an
 * interruption.
 */
export const toError = (cause: Cause.Cause<unknown>): unknown => {
  const error = Cause.squash(cause)
  if (Cause.hasInterruptsOnly(cause) || Predicate.isTagged(error, "RpcClientError")) return noReply
  return Cause.hasFails(cause) ? error : toDecodeError(cause)
}

export const toDecodeError = (cause: Cause.Cause<unknown>): ApiError => {
  const detail = String(Cause.squash(cause))
  return makeError(
    500,
    "unknown",
    `The page may be from a different release than the server; reload it. ${detail}`
  )
}

/** The jitter keeps the pages of a stopped server from arriving at the next one together. */
export const backOff = (
  failures: number,
  { baseMillis, maxMillis } = { baseMillis: 100, maxMillis: 2_000 }
) => Effect.sleep(Math.min(maxMillis, baseMillis * 2 ** failures) * (1 - Math.random() / 2))

/** The pause before a call is repeated. Quick retries would multiply the load of an overloaded server. */
export const backOffAfter = (failures: number, error: unknown) =>
  backOff(failures, isOverloaded(error) ? { baseMillis: 1_000, maxMillis: 15_000 } : undefined)

/**
 * What comes between two attempts of a call that has failed so many times in a row, the last time on
 * `socket`.
 */
export const recover = (socket: OpenSocket.OpenSocket, failures: number, error: unknown) =>
  error === noReply || shouldMove(failures, error)
    ? Effect.asVoid(socket.ended.open)
    : backOffAfter(failures, error)

/**
 * How long a command or a one-time query is retried. Far less than the ten minutes for which the cluster
 * remembers a key.
 */
export const retryMillis = 120_000

/** Each check takes a handshake and a lookup of the session, and a page may stay denied for hours. */
const loginChecks = { baseMillis: 1_000, maxMillis: 30_000 }

/**
 * How long a socket may take to open. That is three round trips with TLS, so a short timeout never connects
 * on a slow link, but a long one keeps every page waiting at a dead server. So an attempt gets twice the time
 * that the previous one took.
 */
const openTimeout = { minMillis: 3_000, maxMillis: 12_000 }

const tokenTimeoutMillis = 10_000

/**
 * How long the live queries may take to answer on a renewed socket, before the page says that it has lost its
 * server.
 */
const renewalMillis = 3_000

export interface Target {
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

export const make = (
  { group, token: getToken, urls }: Target,
  { isDenied, onCallerChange, onChange, onRenewalEnd }: Listeners
) => {
  let current: OpenSocket.OpenSocket | undefined
  const firstCaller = Deferred.makeUnsafe<string | null, ApiError>()
  const [available, denied] = [Latch.makeUnsafe(), Latch.makeUnsafe()]
  const isOpen = () => current !== undefined && !Latch.isOpen(current.ended)

  let timeoutMillis = openTimeout.minMillis
  const openWith = Effect.fnUntraced(function* (url: string, token: string | undefined) {
    const startMillis = yield* Clock.currentTimeMillis
    const socket = yield* OpenSocket.open(group, url, token, timeoutMillis)
    const tookMillis = (yield* Clock.currentTimeMillis) - startMillis
    // A server that refuses at once says nothing about the link.
    const minMillis = socket === undefined ? timeoutMillis : openTimeout.minMillis
    timeoutMillis = Math.min(openTimeout.maxMillis, Math.max(minMillis, 2 * tookMillis))
    return socket
  })

  const fetchToken = (forceRefresh: boolean) =>
    getToken === undefined
      ? Effect.undefined
      : Effect.timeout(
          Effect.tryPromise(async () => (await getToken({ forceRefresh })) || undefined),
          tokenTimeoutMillis
        )

  /**
   * An anonymous socket would look like a logout, and cost the page its answers and pending commands. So a
   * token that has expired is refreshed first, and without a result of `getToken` there is no socket.
   */
  const open = Effect.fnUntraced(
    function* (url: string) {
      const token = yield* fetchToken(false)
      const socket = yield* openWith(url, token)
      if (token === undefined || socket?.caller !== null) return socket
      yield* socket.close
      return yield* openWith(url, yield* fetchToken(true))
    },
    Effect.catch((error) =>
      Effect.as(Effect.logWarning("The page could not get its token", error), undefined)
    )
  )

  /**
   * A socket keeps the login of its upgrade, so a denial can outlast a new cookie. This completes when
   * another socket gets a different caller. Replacing the socket at each check would interrupt the calls that
   * work.
   */
  const awaitNewLogin = Effect.fnUntraced(function* (url: string, caller: string | null) {
    yield* denied.close
    for (let checks = 0; ; checks++) {
      yield* denied.await
      yield* backOff(checks, loginChecks)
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
   * Ends the previous renewal, and later returns the socket that replaces this one. The page keeps using the
   * old socket while the new one opens, and if that fails, until the server ends it.
   */
  const renew = Effect.fnUntraced(function* (url: string, { renewAfterMillis }: OpenSocket.OpenSocket) {
    const settleMillis = Math.min(renewalMillis, renewAfterMillis)
    yield* Effect.delay(endRenewal, settleMillis)
    const next = yield* Effect.delay(open(url), renewAfterMillis - settleMillis)
    if (next === undefined) return yield* Effect.never
    isRenewing = true
    return next
  })

  /** Uses a socket until it ends. Returns its replacement if it was renewed. */
  const use = Effect.fnUntraced(function* (url: string, socket: OpenSocket.OpenSocket) {
    if (current !== undefined && current.caller !== socket.caller) onCallerChange()
    current = socket
    const loginCheck = yield* Effect.forkChild(
      Effect.andThen(awaitNewLogin(url, socket.caller), socket.ended.open),
      {
        startImmediately: true
      }
    )
    yield* Deferred.succeed(firstCaller, socket.caller)
    yield* available.release
    onChange()
    const next = yield* Effect.raceFirst(Effect.as(socket.ended.await, undefined), renew(url, socket))
    yield* socket.ended.open
    onChange()
    yield* Fiber.interrupt(loginCheck)
    yield* socket.close
    return next
  })

  const connect = Effect.fnUntraced(function* (url: string) {
    for (let socket = yield* open(url); socket !== undefined;) socket = yield* use(url, socket)
  }, Effect.scoped)

  const run = Effect.gen(function* () {
    let failures = 0
    for (let attempt = 0; ; attempt++) {
      const startMillis = yield* Clock.currentTimeMillis
      yield* connect(urls[attempt % urls.length]!)
      yield* endRenewal
      if (attempt === urls.length - 1) yield* Deferred.fail(firstCaller, neverConnected)
      failures = (yield* Clock.currentTimeMillis) - startMillis >= stableMillis ? 0 : failures + 1
      yield* backOff(failures)
    }
  })

  const awaitSocket: Effect.Effect<OpenSocket.OpenSocket> = Effect.suspend(() =>
    isOpen() ? Effect.succeed(current!) : Effect.andThen(available.await, awaitSocket)
  )

  /**
   * Whose page this is now: the caller of its latest socket. A new page waits for its first socket, but only
   * until it has tried each server once, because someone else may log in during an outage.
   */
  const findCaller = () =>
    current === undefined ? Deferred.await(firstCaller) : Effect.succeed(current.caller)

  const checkLogin = () => void denied.openUnsafe()
  const move = () => void current?.ended.openUnsafe()

  return { run, awaitSocket, isOpen, isRenewing: () => isRenewing, findCaller, checkLogin, move }
}

export type Connection = ReturnType<typeof make>
