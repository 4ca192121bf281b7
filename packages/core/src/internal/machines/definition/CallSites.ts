/**
 * Reads the call stack to find out who has read a clock or taken a random number: the user's code, perhaps
 * through a library, or something that cannot pass the value on to the handler, such as a logger that stamps
 * its line.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Logger from "effect/Logger"
import * as References from "effect/References"

export interface CallSite {
  /** The function's name; empty if it has none. */
  readonly name: string
  /** `file:line:column` */
  readonly location: string
}

/**
 * V8 has this property; elsewhere it has no effect. Under `--frozen-intrinsics`, an assignment to it would
 * throw.
 */
const errors = Error as { stackTraceLimit?: number | undefined }

/**
 * V8 writes `at name (location)` or `at location`, and other engines `name@location`. Native functions have
 * no location.
 */
const formats = [/^\s*at (.*?) \((.+:\d+:\d+)\)$/, /^\s*at ()(.+:\d+:\d+)$/, /^(.*?)@(.+:\d+:\d+)$/]

/** Returns up to `limit` callers of the function that calls this one, the nearest first. */
export const captureCallers = (limit: number): ReadonlyArray<CallSite> => {
  const { stackTraceLimit } = errors
  Reflect.set(errors, "stackTraceLimit", limit + 2)
  const { stack = "" } = new Error()
  Reflect.set(errors, "stackTraceLimit", stackTraceLimit)
  const sites = stack.split("\n").flatMap((line): ReadonlyArray<CallSite> => {
    const match = formats.map((format) => format.exec(line)).find((found) => found !== null)
    // Test runners add a query to the URL of a module, to reload it.
    return match === undefined
      ? []
      : [{ name: match[1]!, location: match[2]!.replace(/\?[^:/\\]*(?=:\d)/, "") }]
  })
  return sites.slice(2)
}

export const isUserCode = ({ location }: CallSite): boolean => !/^node:|[/\\]node_modules[/\\]/.test(location)

/**
 * `Hash` takes a random number for each method of a class, so `Equal.equals` and a `HashMap` key would be
 * reported.
 */
export const isHashing = ([caller]: ReadonlyArray<CallSite>): boolean =>
  caller !== undefined && /effect[/\\](dist|src)[/\\]Hash\.[jt]s/.test(caller.location)

/**
 * Whether the reading is that of `console`, or of the stream behind it: Vitest's stamps each line. While
 * `console` formats an argument, it calls that argument's getters and `toString`, whose readings are not its
 * own.
 */
export const isConsole = (callers: ReadonlyArray<CallSite>): boolean => {
  for (const caller of callers) {
    if (caller.location.startsWith("node:internal/console/")) return true
    if (caller.location.startsWith("node:internal/util/inspect") || isUserCode(caller)) return false
  }
  return false
}

/**
 * Finds the place at which `Effect.log` asks the `Clock` for its timestamp, by logging once to a logger that
 * drops the line. That place is an unnamed function in the same file as `Clock.currentTimeMillis`, so only
 * its line tells the two apart.
 */
const locateLogTimestamp = (): string | undefined => {
  let location: string | undefined
  const clock: Clock.Clock = Object.assign(Object.create(Clock.Clock.defaultValue()) as Clock.Clock, {
    currentTimeMillisUnsafe: () => {
      location = captureCallers(1)[0]?.location
      return 0
    }
  })
  Effect.log().pipe(
    Effect.provideService(Clock.Clock, clock),
    Effect.provideService(References.CurrentLoggers, new Set([Logger.make(constVoid)])),
    Effect.runSync
  )
  return location
}

let logTimestamp: string | undefined

/** Whether the reading is the timestamp of an `Effect.log`. The nearest caller is then the `Clock`. */
export const isEffectLogger = ([, caller]: ReadonlyArray<CallSite>): boolean =>
  caller !== undefined && caller.location === (logTimestamp ??= locateLogTimestamp())
