/**
 * Finds out whose calls keep an overloaded process busy, and logs the answer for the operator.
 *
 * After a node has refused calls because of its load, `@effect-raft/node` runs `logBusiest`, which measures
 * for one second. Meanwhile `Authorization.ts` and `SlowSteps.ts` report each caller's work with `charge`. At
 * all other times nothing is recorded, so a healthy node does not pay for this. The measurement is global,
 * because all nodes of a process share one event loop.
 */
import * as Effect from "effect/Effect"
import type { Caller } from "../../../Caller.ts"
import * as Sender from "./Sender.ts"

/**
 * Roughly what it costs a node to receive a command. This is charged separately from the handler, which that
 * node may never run.
 */
export const receivingMillis = 0.1

/**
 * If all calls together took less than this in the measured second, they are not the cause of an overload.
 */
const minLoadMillis = 25

/**
 * The time charged to each caller, by its name in the log. It is `undefined` except during a measurement.
 */
let millisByCaller: Map<string, number> | undefined

export const isMeasuring = (): boolean => millisByCaller !== undefined

export const charge = ({ id, kind }: Caller, millis: number): void => {
  if (millisByCaller === undefined) return
  // A client is a "client" when its call arrives, but an "operator" in the handler if it has that right. Both
  // charges must go to the same name.
  const isNamedOperator = kind === "operator" && id !== null
  const name = Sender.describe({ id, kind: isNamedOperator ? "client" : kind })
  millisByCaller.set(name, (millisByCaller.get(name) ?? 0) + millis)
}

/** Measures for a second, and logs the busiest callers. Does nothing if another measurement is under way. */
export const logBusiest: Effect.Effect<void> = Effect.gen(function* () {
  if (isMeasuring()) return
  const measured = new Map<string, number>()
  millisByCaller = measured
  const stopMeasuring = Effect.sync(() => {
    millisByCaller = undefined
  })
  yield* Effect.ensuring(Effect.sleep("1 second"), stopMeasuring)
  yield* Effect.logWarning(describeLoad(measured))
})

const describeLoad = (measured: ReadonlyMap<string, number>): string => {
  const busiestFirst = Array.from(measured).toSorted(([, a], [, b]) => b - a)
  const totalMillis = busiestFirst.reduce((sum, [, millis]) => sum + millis, 0)
  const total = `Calls took ${Math.round(totalMillis)} ms of the last second`
  if (totalMillis < minLoadMillis)
    return `${total}, so the load has ended or is elsewhere: at the leader, or in requests that reach no state machine`
  // Two callers are named, because a web server may make a call of its own for each request of a user. The
  // server could then come first, and hide the user who causes the load.
  const shares = busiestFirst.slice(0, 2).map(([caller, millis]) => {
    const who = caller === "operator" ? "the nodes' own processes or clients without a certificate" : caller
    return `${Math.round((100 * millis) / totalMillis)} % came from ${who}`
  })
  return `${total}. Of that, ${shares.join(", and ")}`
}
