/**
 * The state machine for the tests of timers and jobs. Its commands schedule and cancel whatever a test asks
 * for. Its state lists the timers that have fired, with their names and times. The handlers of its jobs are
 * left to the tests.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

class Rejected extends Schema.TaggedError<Rejected>()("Rejected", {}) {}

export class Orders extends StateMachine.Service<Orders>()("test/Orders", {
  state: Schema.Array(Schema.Struct({ name: Schema.String, atMillis: Schema.Finite })),
  initial: [],
  jobs: { Mail: { payload: { to: Schema.String } }, Pay: { payload: { order: Schema.Int } } },
  commands: {
    /** Schedules a `Fire` in `after` milliseconds, and replies with the time at which that is due. */
    Plan: {
      payload: { name: Schema.String, after: Schema.Finite, key: Schema.optional(Schema.String) },
      success: Schema.Finite,
      apply: (state, { after, key, name }, meta) => {
        meta.schedule("Fire", { name }, { after, key })
        return { state, success: meta.timestampMillis + after }
      }
    },
    /** Records its name and the time. With the name "throws" or "fails", it does that instead. */
    Fire: {
      payload: { name: Schema.String },
      error: Rejected,
      apply: (state, { name }, { timestampMillis }) => {
        if (name === "throws") throw new Error("as asked")
        return name === "fails"
          ? { error: new Rejected() }
          : { state: [...state, { name, atMillis: timestampMillis }] }
      }
    },
    /** Records a "tick" and schedules itself, so it runs once a minute from its first call on. */
    Tick: {
      apply: (state, _, meta) => {
        meta.schedule("Tick", {}, { after: "1 minute" })
        return { state: [...state, { name: "tick", atMillis: meta.timestampMillis }] }
      }
    },
    /** Cancels the timer or job with this key. */
    Cancel: {
      payload: { key: Schema.String },
      apply: (state, { key }, { cancel }) => {
        cancel(key)
        return { state }
      }
    },
    /** Schedules a `Mail` job for each recipient, with the recipient as its key. */
    Send: {
      payload: { to: Schema.Array(Schema.String) },
      apply: (state, { to }, meta) => {
        for (const recipient of to) meta.schedule("Mail", { to: recipient }, { key: recipient })
        return { state }
      }
    },
    /** Schedules a timer and cancels a key, but then throws or fails, so that neither may take effect. */
    Abort: {
      payload: { cancel: Schema.String, throws: Schema.Boolean },
      error: Rejected,
      apply: (_, { cancel, throws }, meta) => {
        meta.schedule("Fire", { name: "aborted" })
        meta.cancel(cancel)
        if (throws) throw new Error("as asked")
        return { error: new Rejected() }
      }
    },
    /**
     * Schedules a valid timer, and then calls `meta.schedule` with the arguments at this position of
     * `invalidCalls`. It bypasses the types, as a JavaScript program could.
     */
    Untyped: {
      payload: { position: Schema.Natural },
      apply: (state, { position }, meta) => {
        meta.schedule("Fire", { name: "before" })
        const [invalidArguments] = invalidCalls[position]!
        Reflect.apply(meta.schedule, undefined, invalidArguments)
        return { state: [...state, { name: "untyped", atMillis: 0 }] }
      }
    }
  },
  queries: { Fired: { success: Schema.Array(Schema.String), read: (state) => state.map(({ name }) => name) } }
}) {}

/** Arguments of `meta.schedule` that are valid, except perhaps for the options. */
const fireWith = (options: unknown) => ["Fire", { name: "a" }, options]

/** Invalid arguments of `meta.schedule`, each with a part of the error message that they must cause. */
export const invalidCalls: ReadonlyArray<readonly [ReadonlyArray<unknown>, string]> = [
  // The name is misspelled, belongs to a query, or is a property that every object inherits.
  [["Fier", { name: "a" }], "has no such command or job; expected one of: Plan, Fire"],
  [["Fired", {}], "has no such command or job"],
  [["toString", {}], "has no such command or job"],
  // The payload does not match its Schema, is missing, or is too large.
  [["Fire", { nam: "a" }], 'at ["name"]'],
  [["Mail", { to: 1 }], "Expected string"],
  [["Fire"], "Expected object"],
  [["Fire", { name: "a".repeat(70_000) }], "at most 65536 are allowed"],
  // `after` is not a duration, or is too long.
  ...[Number.NaN, Infinity, "soon", null, true, 1e300].map(
    (after) => [fireWith({ after }), "expected a duration of up to 1,000 years"] as const
  ),
  // Effect's `Duration` would silently treat each of these as zero.
  ...[{ minutes: Number.NaN }, { minuts: 5 }, [Number.NaN, 0], new Date(0)].map(
    (after) => [fireWith({ after }), "expected a duration of up to 1,000 years"] as const
  ),
  // `at` is not a valid time.
  ...["2030-01-01", Number.NaN, new Date(Number.NaN), null, 1e300].map(
    (at) => [fireWith({ at }), "expected a DateTime, a Date or milliseconds"] as const
  ),
  // The options contradict each other, have an invalid key, or include an unknown one.
  [fireWith({ at: 1, after: 1 }), "set after or at, not both"],
  [fireWith({ key: "~cron/a" }), "reserved for crons"],
  [fireWith({ key: 1 }), "key: invalid value 1: expected string"],
  [fireWith({ key: "\ud800" }), "the key must be a well-formed string"],
  [fireWith({ delay: 5 }), "delay: unknown option"]
]
