/** A machine that schedules whatever its commands say, and records what has run. */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

class Rejected extends Schema.TaggedError<Rejected>()("Rejected", {}) {}

const timer = { name: Schema.String, after: Schema.Finite, key: Schema.optional(Schema.String) }

export class Orders extends StateMachine.Service<Orders>()("test/Orders", {
  state: Schema.Array(Schema.Struct({ name: Schema.String, atMillis: Schema.Finite })),
  initial: [],
  jobs: { Mail: { payload: { to: Schema.String } }, Pay: { payload: { order: Schema.Int } } },
  commands: {
    /** Returns when it is due. */
    Plan: {
      payload: timer,
      success: Schema.Finite,
      apply: (state, { after, key, name }, meta) => {
        meta.schedule("Fire", { name }, { after, key })
        return { state, success: meta.timestampMillis + after }
      }
    },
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
    /** Runs once a minute. */
    Tick: {
      apply: (state, _, meta) => {
        meta.schedule("Tick", {}, { after: "1 minute" })
        return { state: [...state, { name: "tick", atMillis: meta.timestampMillis }] }
      }
    },
    Cancel: {
      payload: { key: Schema.String },
      apply: (state, { key }, { cancel }) => {
        cancel(key)
        return { state }
      }
    },
    Send: {
      payload: { to: Schema.Array(Schema.String) },
      apply: (state, { to }, meta) => {
        for (const each of to) meta.schedule("Mail", { to: each }, { key: each })
        return { state }
      }
    },
    /** Schedules and cancels, and then does not succeed. */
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
    /** Passes its arguments on as JavaScript would, without types. */
    Untyped: {
      payload: { position: Schema.Natural },
      apply: (state, { position }, meta) => {
        meta.schedule("Fire", { name: "before" })
        Reflect.apply(meta.schedule, undefined, invalidCalls[position]![0])
        return { state: [...state, { name: "untyped", atMillis: 0 }] }
      }
    }
  },
  queries: { Fired: { success: Schema.Array(Schema.String), read: (state) => state.map(({ name }) => name) } }
}) {}

const fire = (options: unknown) => ["Fire", { name: "a" }, options]

/** Arguments of `meta.schedule`, and a part of the message. */
export const invalidCalls: ReadonlyArray<readonly [ReadonlyArray<unknown>, string]> = [
  [["Fier", { name: "a" }], "has no such command or job; expected one of: Plan, Fire"],
  [["Fired", {}], "has no such command or job"],
  [["toString", {}], "has no such command or job"],
  [["Fire", { nam: "a" }], 'at ["name"]'],
  [["Mail", { to: 1 }], "Expected string"],
  [["Fire"], "Expected object"],
  [["Fire", { name: "a".repeat(70_000) }], "at most 65536 are allowed"],
  ...[Number.NaN, Infinity, "soon", null, true, 1e300].map(
    (after) => [fire({ after }), "expected a duration of up to 1,000 years"] as const
  ),
  // `Duration` takes each of these for zero.
  ...[{ minutes: Number.NaN }, { minuts: 5 }, [Number.NaN, 0], new Date(0)].map(
    (after) => [fire({ after }), "expected a duration of up to 1,000 years"] as const
  ),
  ...["2030-01-01", Number.NaN, new Date(Number.NaN), null, 1e300].map(
    (at) => [fire({ at }), "expected a DateTime, a Date or milliseconds"] as const
  ),
  [fire({ at: 1, after: 1 }), "set after or at, not both"],
  [fire({ key: "~cron/a" }), "reserved for crons"],
  [fire({ key: 1 }), "key: invalid value 1: expected string"],
  [fire({ key: "\ud800" }), "the key must be a well-formed string"],
  [fire({ delay: 5 }), "delay: unknown option"]
]
