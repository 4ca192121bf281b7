/**
 * Finds out whose calls keep an overloaded process busy. It measures only for a moment after calls were shed,
 * so a healthy node does not pay for it. The nodes of a process share the measurement, as they share the
 * event loop.
 */
import * as Effect from "effect/Effect"
import type { Caller } from "../../../Caller.ts"
import * as Sender from "./Sender.ts"

/** Roughly what a command costs the node that receives it, which may never run its handler. */
export const receivingMillis = 0.1

/** Below this in a second, the busiest caller is not the cause of an overload. */
const minLoadMillis = 25

let millisByCaller: Map<string, number> | undefined

export const isMeasuring = (): boolean => millisByCaller !== undefined

export const charge = ({ id, kind }: Caller, millis: number): void => {
  if (millisByCaller === undefined) return
  // The same certificate is a client on arrival, and may be an operator in the handler.
  const name = Sender.describe({ id, kind: kind === "operator" && id !== null ? "client" : kind })
  millisByCaller.set(name, (millisByCaller.get(name) ?? 0) + millis)
}

/** Measures for a second, and logs the busiest callers. */
export const logBusiest: Effect.Effect<void> = Effect.gen(function* () {
  if (isMeasuring()) return
  const measured = (millisByCaller = new Map<string, number>())
  yield* Effect.ensuring(
    Effect.sleep("1 second"),
    Effect.sync(() => (millisByCaller = undefined))
  )
  const sorted = Array.from(measured).toSorted(([, a], [, b]) => b - a)
  const totalMillis = sorted.reduce((sum, [, millis]) => sum + millis, 0)
  const took = `Calls took ${Math.round(totalMillis)} ms of the last second`
  if (totalMillis < minLoadMillis)
    return yield* Effect.logWarning(
      `${took}, so the load has ended or is elsewhere: at the leader, or in requests that reach no state machine`
    )
  // Two, because a web server may call the machine itself for each request of a user.
  const shares = sorted.slice(0, 2).map(([caller, millis]) => {
    const who = caller === "operator" ? "the nodes' own processes or clients without a certificate" : caller
    return `${Math.round((100 * millis) / totalMillis)} % came from ${who}`
  })
  yield* Effect.logWarning(`${took}. Of that, ${shares.join(", and ")}`)
})
