/**
 * Sends the commands of a page one at a time, so that retries keep their order. Each has its own idempotency key, and names the
 * caller under whom it was made. A command that has run ends when the page's live queries include it, so a state only has to say
 * whether it includes one command.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Connection from "./Connection.ts"
import type { OpenSocket } from "./OpenSocket.ts"
import type * as View from "./View.ts"

/** Far less than the ten minutes for which the cluster remembers a key. */
const retryMillis = 120_000
const attemptMillis = 20_000
/** How long a server may take to reach a command that has run, before the page moves to the next one. It doubles with each move. */
const catchUpMillis = 5_000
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

/** A wait starts again while a large message is moving: the command itself, its reply, or an answer before that. */
const awaitSilence = (socket: OpenSocket, millis: number) =>
  Effect.repeat(Effect.timeoutOption(socket.awaitProgress, millis), { while: Option.isSome })

/** Whether the machine has run the command and refused it: a declared error, a violated constraint, or a reply that is too large. */
const hasRun = (error: unknown) => !Connection.isApiError(error) || [409, 410].includes(error.status)

/** When `closed` opens, all pending commands end. */
export const makeSender = (connection: Connection.Connection, view: View.View, closed: Latch.Latch) => {
  let lastDone = Latch.makeUnsafe(true)
  let pending = 0
  let sentKey: string | undefined

  const moveUntilIncluded = Effect.gen(function* () {
    for (let millis = catchUpMillis; ; millis *= 2) {
      const socket = yield* connection.awaitSocket
      yield* Effect.raceFirst(awaitSilence(socket, millis), socket.ended.await)
      yield* socket.ended.open
    }
  })

  const send = Effect.fnUntraced(function* (
    name: string,
    request: Request,
    updates: ReadonlyArray<View.Update>
  ) {
    if (pending >= maxPending) return yield* Effect.fail(tooMany)
    const [turn, done] = [lastDone, Latch.makeUnsafe()]
    lastDone = done
    pending++
    const awaitCaller = connection.findCaller()
    const deadlineMillis = (yield* Clock.currentTimeMillis) + retryMillis
    const command = view.addCommand(request.key, updates)
    // The refusal of a retry says nothing about the attempts before it.
    let uncertainAttempts = 0
    /** The result of a command that has run. Nothing that happens afterwards replaces it. */
    let reply: Effect.Effect<unknown, unknown> | undefined

    const attempts = Effect.gen(function* () {
      yield* turn.await
      const caller = yield* awaitCaller
      for (let attempt = 1; ; attempt++) {
        const socket = yield* connection.awaitSocket
        if (Latch.isOpen(closed)) return yield* Effect.fail(dropped)
        // Timers stand still while a laptop sleeps, and the cluster forgets the key meanwhile.
        if ((yield* Clock.currentTimeMillis) >= deadlineMillis) return yield* Effect.fail(Connection.noReply)
        uncertainAttempts++
        sentKey = request.key
        const timeOut = Effect.andThen(awaitSilence(socket, attemptMillis), Effect.fail(Connection.noReply))
        const exit = yield* socket
          .call(name as "command", { ...request, caller })
          .pipe(Effect.raceFirst(timeOut), Effect.exit)
        if (Exit.isSuccess(exit)) return void (reply = exit)
        const error = socket.closeCode() === messageTooBig ? tooLarge : Connection.toError(exit.cause)
        if (Connection.isApiError(error) && error.outcome === "none") uncertainAttempts--
        if (hasRun(error)) return void (reply = Effect.fail(error))
        if (Connection.isDenial(error)) connection.checkLogin()
        if (!Connection.isRetryable(error)) return yield* Effect.fail(error)
        if (error === Connection.noReply || Connection.shouldMove(attempt, error)) yield* socket.ended.open
        else yield* Connection.backOffAfter(attempt, error)
      }
    })

    const awaitIncluded = Effect.suspend(() => {
      view.confirmCommand(command)
      return Effect.raceFirst(command.included.await, moveUntilIncluded)
    })

    /** Also runs when the time is up, or the page has closed. */
    const finish = (exit: Exit.Exit<void, unknown>) => {
      if (reply === undefined) {
        view.dropCommand(command)
        return exit
      }
      // The next command's key will replace this one, so only the first state of a new stream is known to include it.
      if (!Latch.isOpen(command.included)) connection.move()
      return reply
    }

    return yield* attempts.pipe(
      Effect.andThen(awaitIncluded),
      Effect.timeoutOrElse({ duration: retryMillis, orElse: () => Effect.fail(Connection.noReply) }),
      Effect.raceFirst(Effect.andThen(closed.await, Effect.fail(dropped))),
      Effect.exit,
      Effect.flatMap(finish),
      Effect.mapError((error) =>
        Connection.isApiError(error)
          ? { ...error, outcome: uncertainAttempts > 0 ? "unknown" : "none" }
          : error
      ),
      Effect.onExit(() => {
        pending--
        if (sentKey === request.key) sentKey = undefined
        return done.open
      })
    )
  })

  return { send, sentKey: () => sentKey }
}
