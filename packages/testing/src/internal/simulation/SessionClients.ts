/**
 * A simulated client that sends its commands through a session. A session makes retries safe: its client
 * numbers its commands, and each node keeps their replies, so that a command that is in the log twice is
 * applied once. `Clients` and `Callers` use this client, and `SessionCheck` checks what the nodes answer.
 */
import { fromReason, NotLeader, OutcomeUnknown, type RaftError } from "@effect-raft/core/RaftError"
import { Session } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import type * as Coverage from "./Coverage.ts"

/** How long a client repeats a command, in virtual time. */
const defaultTimeoutMillis = 3_000

/**
 * A client that sends its commands through a session. It repeats a command with an unknown outcome, possibly
 * at another node, and opens a new session when the old one has expired.
 */
export interface SessionClient {
  readonly propose: (command: Uint8Array) => Effect.Effect<Session.Applied, RaftError>
  /** Closes the session if there is one. */
  readonly end: Effect.Effect<void>
}

/** Makes a client. It calls `selectNode` before each attempt, to choose the node to which it sends. */
export const makeClient = (
  selectNode: () => Session.NodeChannel,
  counters: Coverage.Counters,
  timeoutMillis = defaultTimeoutMillis
): SessionClient => {
  const anyNode = atAnyNode(selectNode, counters)
  /** The open session. The first command opens it, and `end` clears it. */
  let current: { readonly session: Session.Session; readonly scope: Scope.Closeable } | undefined

  const end = Effect.suspend(() => {
    const ending = current
    current = undefined
    return ending === undefined ? Effect.void : Scope.close(ending.scope, Exit.void)
  })

  const open = Effect.uninterruptibleMask((restore) =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const session = yield* restore(Scope.provide(Session.open(anyNode, { timeoutMillis }), scope)).pipe(
        Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
      )
      current = { session, scope }
      return session
    })
  )

  // During a load spike many callers share one client. The semaphore keeps each of them from opening a
  // session of its own.
  const openOnce = Semaphore.makeUnsafe(1).withPermit(
    Effect.suspend(() => (current === undefined ? open : Effect.succeed(current.session)))
  )

  return {
    propose: (command) =>
      Effect.gen(function* () {
        const session = current?.session ?? (yield* openOnce)
        return yield* Effect.tapError(session.sendExactlyOnce(command), (error) =>
          error.reason._tag === "SessionExpired" ? end : Effect.void
        )
      }),
    end
  }
}

/**
 * A channel that sends each record to the node that `selectNode` returns. It also counts retries and
 * successful keep-alives, for the report of what a run has covered.
 */
const atAnyNode = (
  selectNode: () => Session.NodeChannel,
  counters: Coverage.Counters
): Pick<Session.NodeChannel, "sendRecord"> => {
  /** The session and sequence number of the command that was sent last. Sending it again is a retry. */
  let lastCommandId = ""
  return {
    sendRecord: (record) =>
      Effect.suspend(() => {
        if (record._tag === "Command") {
          const commandId = `${record.session.index}/${record.sequence}`
          if (commandId === lastCommandId) counters.retries += 1
          lastCommandId = commandId
        }
        const sent = Effect.mapError(selectNode().sendRecord(record), asTransient)
        if (record._tag !== "KeepAlive") return sent
        return Effect.tap(sent, ({ _tag }) =>
          Effect.sync(() => {
            if (_tag === "Done") counters.renewals += 1
          })
        )
      })
  }
}

/**
 * Turns `NodeStopped` into an error after which a session tries again, because the next attempt may reach
 * another node. The new error still says whether the command may have taken effect.
 */
const asTransient = (error: RaftError): RaftError => {
  if (error.reason._tag !== "NodeStopped") return error
  return fromReason(
    error.outcome === "none" ? new NotLeader({ leader: null }) : new OutcomeUnknown({ detail: error.message })
  )
}
