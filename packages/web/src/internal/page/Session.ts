/**
 * Wires together the parts of a browser page's client, for `Atoms`:
 *
 * - `Connection` keeps a WebSocket to one of the servers open.
 * - `LiveQueries` and `Commands` make their calls on that socket, and repeat them after failures.
 * - `View` decides which results the page shows, and `Subscriptions` passes them to the atoms.
 *
 * Such a _session_ outlasts any number of sockets. The atom `reconnect` replaces it at a login or logout,
 * which discards its answers and pending commands. It has nothing to do with Raft's client sessions.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Atom from "effect/reactivity/Atom"
import * as Rpcs from "../Rpcs.ts"
import * as Commands from "./Commands.ts"
import * as CallErrors from "./CallErrors.ts"
import * as Connection from "./Connection.ts"
import * as LiveQueries from "./LiveQueries.ts"
import * as Subscriptions from "./Subscriptions.ts"
import * as View from "./View.ts"

/**
 * How many one-time queries of a page run at once. The others wait in the page, so that they do not use up
 * the server's limit for the page's user.
 */
const maxRunningQueries = 32

/**
 * Changes atoms in one batch, and logs an exception of their listeners. Such an exception must not end the
 * fiber that has changed the atoms, because that fiber serves all other atoms too.
 */
export const runBatch = (changes: () => void) => {
  try {
    Atom.batch(changes)
  } catch (error) {
    Effect.runFork(Effect.logError("A live query's listener threw", error))
  }
}

const showsDenial = ({ shown }: View.Query) =>
  AsyncResult.isFailure(shown) && CallErrors.isDenial(Cause.squash(shown.cause))

/** Runs a one-time query. It repeats the call after a retryable error, without a time limit of its own. */
const askWithRetries = Effect.fnUntraced(function* (
  connection: Connection.Connection,
  name: string,
  input: unknown
) {
  for (let failures = 1; ; failures++) {
    const socket = yield* connection.awaitSocket
    const exit = yield* Effect.exit(socket.call(Rpcs.toOnce(name) as "once", { input }))
    if (Exit.isSuccess(exit)) return exit.value
    const error = CallErrors.toError(exit.cause)
    if (CallErrors.isDenial(error)) connection.checkLogin()
    if (!CallErrors.isRetryable(error)) return yield* Effect.fail(error)
    yield* CallErrors.recover(socket, failures, error)
  }
})

export type Session = ReturnType<typeof open>

/** Starts a session, which runs until its `close` is called. It does not connect before `ready` opens. */
export const open = (target: Connection.Target, decoders: LiveQueries.Decoders, ready: Latch.Latch) => {
  /** These are called when `isConnected` or the number of pending commands may have changed. */
  const statusListeners = new Set<() => void>()
  /** These are called when a socket belongs to a different user than the one before it. */
  const callerListeners = new Set<() => void>()
  const closed = Latch.makeUnsafe()
  const isDenied = () => Array.from(view.queries).some(showsDenial)

  /** Runs `changes` and the status listeners in one batch. A closed session no longer changes any atom. */
  const reportStatus = (changes?: () => void): void => {
    if (Latch.isOpen(closed)) return
    runBatch(() => {
      changes?.()
      for (const listener of statusListeners) listener()
    })
  }

  /** Changes what the queries show. If one then shows a denial, the page looks for a newer login. */
  const batch = (changes: () => void): void => {
    reportStatus(changes)
    if (isDenied()) connection.checkLogin()
  }

  // These parts refer to each other. That is safe, because none of them uses a callback while it is being
  // made.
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
        // Copy the set, because a listener refreshes its atom, which adds a new listener.
        for (const listener of Array.from(callerListeners)) listener()
      }),
    isDenied
  })
  const commands = Commands.make(connection, view, closed, reportStatus)
  const queries = LiveQueries.make(connection, view, decoders)
  const subscriptions = Subscriptions.make()
  const runningQueries = Semaphore.makeUnsafe(maxRunningQueries)
  const fibers = [commands.run, ready.whenOpen(connection.run)].map((effect) => Effect.runFork(effect))

  return {
    statusListeners,
    callerListeners,
    view,
    queries,
    subscriptions,
    commands,
    askOnce: (name: string, input: unknown) =>
      Effect.timeoutOrElse(runningQueries.withPermit(askWithRetries(connection, name, input)), {
        duration: CallErrors.retryMillis,
        orElse: () => Effect.fail(CallErrors.noReply)
      }),
    // The short gap while a healthy socket is being replaced does not count as an outage.
    isConnected: () => (connection.isOpen() || connection.isRenewing()) && !view.isStale(),
    close: () => {
      // Stop sending first. Opening `closed` drops the pending commands one by one, and dropping one could
      // otherwise let the next one be sent.
      for (const fiber of fibers) fiber.interruptUnsafe()
      closed.openUnsafe()
      subscriptions.close()
      queries.close()
    }
  }
}
