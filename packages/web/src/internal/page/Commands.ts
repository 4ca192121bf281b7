/**
 * Sends the commands of a page one at a time, so that retries keep their order. Each has its own idempotency key, and names the
 * caller under whom it was made.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Connection from "./Connection.ts"
import type { OpenSocket } from "./OpenSocket.ts"

/** Far less than the ten minutes for which the cluster remembers a key. */
const retryMillis = 120_000
const attemptMillis = 20_000
const maxPending = 1_000
const messageTooBig = 1009

const dropped = Connection.makeError(401, "none", "The command was dropped at a login or logout.")
const tooLarge = Connection.makeError(413, "unknown", "The server has refused a message as too large.")
const tooMany = Connection.makeError(
  429,
  "none",
  `${maxPending} commands are pending; wait for their results.`
)

/** A UUID of version 4. Pages without TLS lack `crypto.randomUUID`. */
export const makeKey = (): string => {
  const bytes = crypto.getRandomValues(new Uint8Array(16))
  bytes[6] = 0x40 | (bytes[6]! & 0x0f)
  bytes[8] = 0x80 | (bytes[8]! & 0x3f)
  const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-")
}

export interface Request {
  readonly key: string
  readonly input: unknown
}

/** An attempt's time starts again while a large message is moving: the command itself, its reply, or an answer before that. */
const timeOutAttempt = (socket: OpenSocket) =>
  Effect.timeoutOption(socket.awaitProgress, attemptMillis).pipe(
    Effect.repeat({ while: Option.isSome }),
    Effect.andThen(Effect.fail(Connection.noReply))
  )

/** When `closed` opens, all pending commands fail. */
export const makeSender = (connection: Connection.Connection, closed: Latch.Latch) => {
  let lastDone = Latch.makeUnsafe(true)
  let pending = 0

  return Effect.fnUntraced(function* (name: string, request: Request) {
    if (pending >= maxPending) return yield* Effect.fail(tooMany)
    const [turn, done] = [lastDone, Latch.makeUnsafe()]
    lastDone = done
    pending++
    const awaitCaller = connection.findCaller()
    const deadlineMillis = (yield* Clock.currentTimeMillis) + retryMillis
    const orElse = () => Effect.fail(Connection.noReply)
    // The refusal of a retry says nothing about the attempts before it.
    let uncertainAttempts = 0

    const attempts = Effect.gen(function* () {
      yield* turn.await
      const caller = yield* awaitCaller
      for (let attempt = 1; ; attempt++) {
        const socket = yield* connection.awaitSocket
        if (Latch.isOpen(closed)) return yield* Effect.fail(dropped)
        // Timers stand still while a laptop sleeps, and the cluster forgets the key meanwhile.
        if ((yield* Clock.currentTimeMillis) >= deadlineMillis) return yield* orElse()
        uncertainAttempts++
        const exit = yield* socket
          .call(name as "command", { ...request, caller })
          .pipe(Effect.raceFirst(timeOutAttempt(socket)), Effect.exit)
        if (Exit.isSuccess(exit)) return exit.value
        const error = socket.closeCode() === messageTooBig ? tooLarge : Connection.toError(exit.cause)
        if (Connection.isApiError(error) && error.outcome === "none") uncertainAttempts--
        if (Connection.isDenial(error)) yield* connection.checkLogin
        if (!Connection.isRetryable(error)) return yield* Effect.fail(error)
        if (error === Connection.noReply || Connection.shouldMove(attempt, error)) yield* socket.ended.open
        else yield* Connection.backOffAfter(attempt, error)
      }
    })

    return yield* attempts.pipe(
      Effect.timeoutOrElse({ duration: retryMillis, orElse }),
      Effect.raceFirst(Effect.andThen(closed.await, Effect.fail(dropped))),
      Effect.mapError((error) =>
        Connection.isApiError(error)
          ? { ...error, outcome: uncertainAttempts > 0 ? "unknown" : "none" }
          : error
      ),
      Effect.onExit(() => {
        pending--
        return done.open
      })
    )
  })
}
