/**
 * Stop a node completely.
 *
 * Go: `Kill` sets a flag, and every goroutine must look at it. A sleeping goroutine sees it late, and one
 * that waits for an answer may never see it.
 *
 * Effect: all fibers of a node belong to its Scope. Closing it interrupts each of them where it waits, and
 * then closes what they have opened. When `close` returns, nothing of the node is left.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { runAlone } from "./runAlone.ts"

type Log = (line: string) => void

/** A resource that logs when it is opened and closed. */
const resource = (log: Log, name: string) =>
  Effect.acquireRelease(
    Effect.sync(() => log(`open ${name}`)),
    () => Effect.sync(() => log(`close ${name}`))
  )

/** Forks a fiber that waits, works and repeats until its Scope closes. */
const forkLoop = (log: Log, name: string, waiting: Effect.Effect<unknown>) =>
  waiting.pipe(
    Effect.andThen(Effect.sync(() => log(`${name} works`))),
    Effect.forever,
    Effect.onInterrupt(() => Effect.sync(() => log(`${name} stops`))),
    Effect.forkScoped({ startImmediately: true })
  )

/**
 * Starts a mock candidate: storage, an actor that waits for messages, a timer and an RPC that never returns.
 */
const startNode = Effect.fnUntraced(function* (log: Log) {
  yield* resource(log, "storage")
  const mailbox = yield* Queue.bounded<string>(16)
  yield* forkLoop(log, "actor", Queue.take(mailbox))
  // A child Scope lets a real node stop these two when its role changes. It also closes with its parent.
  const roleScope = yield* Scope.fork(yield* Effect.scope)
  yield* Effect.gen(function* () {
    yield* forkLoop(log, "election timer", Effect.sleep("150 millis"))
    yield* forkLoop(log, "vote request", Effect.never)
  }).pipe(Scope.provide(roleScope))
})

/** Runs a node for 200 ms, kills it, and lets another second pass. */
export const killAfterAWhile = Effect.gen(function* () {
  const lines: Array<string> = []
  const scope = yield* Scope.make()
  yield* startNode((line) => lines.push(line)).pipe(Scope.provide(scope))
  yield* Effect.sleep("200 millis")
  lines.push("kill")
  yield* Scope.close(scope, Exit.void)
  lines.push("killed")
  yield* Effect.sleep("1 second")
  return lines
})

runAlone(import.meta, killAfterAWhile)
