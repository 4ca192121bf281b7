/** The socket, answers and pending commands of a page, which a login or logout discards. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Atom from "effect/reactivity/Atom"
import * as Rpcs from "../Rpcs.ts"
import * as Commands from "./Commands.ts"
import * as Connection from "./Connection.ts"
import * as LiveQueries from "./LiveQueries.ts"
import * as Subscriptions from "./Subscriptions.ts"
import * as View from "./View.ts"

/**
 * How many one-time queries of a page run at once. The others wait, instead of using up the limit of their
 * caller.
 */
const maxRunningQueries = 32

/**
 * A listener that throws must not end the fiber that has changed its atom, because that fiber serves all the
 * others too.
 */
export const runBatch = (changes: () => void) => {
  try {
    Atom.batch(changes)
  } catch (error) {
    Effect.runFork(Effect.logError("A live query's listener threw", error))
  }
}

const showsDenial = ({ shown }: View.Query) =>
  AsyncResult.isFailure(shown) && Connection.isDenial(Cause.squash(shown.cause))

const askOnce = Effect.fnUntraced(function* (
  connection: Connection.Connection,
  name: string,
  input: unknown
) {
  for (let failures = 1; ; failures++) {
    const socket = yield* connection.awaitSocket
    const exit = yield* Effect.exit(socket.call(Rpcs.toOnce(name) as "once", { input }))
    if (Exit.isSuccess(exit)) return exit.value
    const error = Connection.toError(exit.cause)
    if (Connection.isDenial(error)) connection.checkLogin()
    if (!Connection.isRetryable(error)) return yield* Effect.fail(error)
    yield* Connection.recover(socket, failures, error)
  }
})

export type Session = ReturnType<typeof open>

/** It connects when `ready` opens. */
export const open = (target: Connection.Target, decoders: LiveQueries.Decoders, ready: Latch.Latch) => {
  /** These are called when `isConnected` or the number of pending commands may have changed. */
  const statusListeners = new Set<() => void>()
  /** These are called when a socket has a different caller than the one before it. */
  const callerListeners = new Set<() => void>()
  const closed = Latch.makeUnsafe()
  const isDenied = () => Array.from(view.queries).some(showsDenial)

  const reportStatus = (changes?: () => void): void => {
    if (Latch.isOpen(closed)) return
    runBatch(() => {
      changes?.()
      for (const listener of statusListeners) listener()
    })
  }

  const batch = (changes: () => void): void => {
    reportStatus(changes)
    if (isDenied()) connection.checkLogin()
  }

  const view: View.View = View.make({
    batch,
    isRenewing: () => connection.isRenewing(),
    onSlowState: () => subscriptions.endUnused()
  })
  const connection: Connection.Connection = Connection.make(target, {
    onChange: () => {
      commands.wake()
      reportStatus()
    },
    onRenewalEnd: view.showStale,
    onCallerChange: () =>
      batch(() => {
        view.reset()
        for (const listener of Array.from(callerListeners)) listener()
      }),
    isDenied
  })
  const commands = Commands.make(connection, view, closed, reportStatus)
  const queries = LiveQueries.make(connection, view, decoders)
  const subscriptions = Subscriptions.make()
  const running = Semaphore.makeUnsafe(maxRunningQueries)
  const fibers = [commands.run, ready.whenOpen(connection.run)].map((effect) => Effect.runFork(effect))

  return {
    statusListeners,
    callerListeners,
    view,
    queries,
    subscriptions,
    commands,
    askOnce: (name: string, input: unknown) =>
      Effect.timeoutOrElse(running.withPermit(askOnce(connection, name, input)), {
        duration: Connection.retryMillis,
        orElse: () => Effect.fail(Connection.noReply)
      }),
    isConnected: () => (connection.isOpen() || connection.isRenewing()) && !view.isStale(),
    close: () => {
      // First, so that no command is sent when the one before it is dropped.
      for (const fiber of fibers) fiber.interruptUnsafe()
      closed.openUnsafe()
      subscriptions.close()
      queries.close()
    }
  }
}
