/**
 * Reads the call stack for `Nondeterminism`, to find out who has read a clock or taken a random number while
 * a handler runs. If it was the user's code, perhaps through a library, the handler has a bug. But some
 * readers are harmless, because the value does not reach the handler's result: a logger that puts a timestamp
 * on its line is one example. This file recognizes those.
 *
 * Each `callers` argument starts with the function that has called the clock or the source of randomness.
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
 * `Error`, typed with V8's limit on the number of frames in a stack trace. Other engines ignore that
 * property. We change it with `Reflect.set`, because an assignment would throw under `--frozen-intrinsics`.
 */
const errorClass = Error as { stackTraceLimit?: number | undefined }

/**
 * The forms of a frame in a stack trace. Each captures the function's name, and then the location. The frame
 * of a native function has no location, and matches none of them.
 */
const frameFormats = [
  // V8: "at name (location)"
  /^\s*at (.*?) \((.+:\d+:\d+)\)$/,
  // V8, for a function without a name: "at location"
  /^\s*at ()(.+:\d+:\d+)$/,
  // Other engines: "name@location"
  /^(.*?)@(.+:\d+:\d+)$/
]

/** The query in `file.ts?v=2:10:5`. Test runners add one to the URL of a module, to reload it. */
const urlQuery = /\?[^:/\\]*(?=:\d)/

/** The frames at the top of a trace that are no callers: `captureCallers`, and the function that calls it. */
const ownFrames = 2

/** Returns up to `limit` callers of the function that calls this one, the nearest first. */
export const captureCallers = (limit: number): ReadonlyArray<CallSite> => {
  const { stackTraceLimit } = errorClass
  Reflect.set(errorClass, "stackTraceLimit", limit + ownFrames)
  const { stack = "" } = new Error()
  Reflect.set(errorClass, "stackTraceLimit", stackTraceLimit)
  const sites = stack
    .split("\n")
    .map(parseFrame)
    .filter((site) => site !== undefined)
  return sites.slice(ownFrames)
}

const parseFrame = (line: string): CallSite | undefined => {
  for (const format of frameFormats) {
    const match = format.exec(line)
    if (match !== null) return { name: match[1]!, location: match[2]!.replace(urlQuery, "") }
  }
  return undefined
}

/** Whether the site is neither in Node itself nor in an installed package. */
export const isUserCode = ({ location }: CallSite): boolean => !/^node:|[/\\]node_modules[/\\]/.test(location)

/**
 * Whether the reader is Effect's module `Hash`. It takes a random number for each method of a class that it
 * hashes, so without this exception a handler would be reported for calling `Equal.equals`, or for using an
 * instance as the key of a `HashMap`.
 */
export const isHashing = ([caller]: ReadonlyArray<CallSite>): boolean =>
  caller !== undefined && /effect[/\\](dist|src)[/\\]Hash\.[jt]s/.test(caller.location)

/**
 * Whether the reader is `console`, or the stream to which it writes. Vitest's stream, for example, puts a
 * timestamp on each line.
 *
 * While `console` formats an argument with `util.inspect`, it calls that argument's getters and `toString`.
 * What those read is not excused, so the search up the stack ends at `inspect` or at the user's code.
 */
export const isConsole = (callers: ReadonlyArray<CallSite>): boolean => {
  for (const caller of callers) {
    if (caller.location.startsWith("node:internal/console/")) return true
    if (caller.location.startsWith("node:internal/util/inspect") || isUserCode(caller)) return false
  }
  return false
}

/**
 * Finds the location at which `Effect.log` asks the `Clock` for its timestamp. That code is an unnamed
 * function in the same file as `Clock.currentTimeMillis`, which a handler must not use, so only the line
 * tells the two apart. To learn the line, we log once, with a clock that records its caller and a logger that
 * drops the message.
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

/** The result of `locateLogTimestamp`, set when it is first needed. */
let logTimestampLocation: string | undefined

/**
 * Whether the clock was read for the timestamp of an `Effect.log`. The nearest caller is then Effect's
 * `Clock`, so this looks at the second one.
 */
export const isEffectLogger = ([, callerOfClock]: ReadonlyArray<CallSite>): boolean => {
  if (callerOfClock === undefined) return false
  logTimestampLocation ??= locateLogTimestamp()
  return callerOfClock.location === logTimestampLocation
}
