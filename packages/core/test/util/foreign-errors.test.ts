/**
 * Tests how the library reports _foreign_ errors, which look like errors but are not `instanceof Error`. They
 * come from another realm, as Node's own errors do under Jest, or from an SDK whose error classes don't
 * extend `Error`. Their name and message must be reported, but not other fields, which may hold credentials.
 *
 * Most tests call the helpers for errors directly. The last one runs a failing job on an in-memory node.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { inspect } from "node:util"
import * as Vm from "node:vm"
import { describeViolation } from "@effect-raft/sqlite/internal/sql/Errors"
import { errnoOf } from "../../src/internal/raft/ports/SyncDirectory.ts"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as StateMachine from "../../src/StateMachine.ts"
import { inCommand } from "../../src/internal/machines/model/Handler.ts"
import { attach } from "../../src/internal/util/LocalCause.ts"
import * as ErrorText from "../../src/internal/util/ErrorText.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"

/** Creates an `Error` with these extra fields in a new `vm` context, which has its own class `Error`. */
const errorOfOtherRealm = (message: string, fields: object = {}): unknown =>
  Vm.runInNewContext("Object.assign(new Error(message), fields)", { message, fields })

/** An SDK's error that does not extend `Error`, and that has credentials in its other fields. */
class SdkException {
  message = "card declined"
  apiKey = "secret"
  cause = { authorization: "secret" }
}

it("an error of another realm keeps its message, cause, stack trace and code", () => {
  const error = errorOfOtherRealm("fetch failed", {
    cause: errorOfOtherRealm("ECONNREFUSED"),
    code: "EEXIST"
  })
  expect(ErrorText.messageOf(error)).toBe("fetch failed")
  expect(ErrorText.describeError(error)).toBe("Error: fetch failed; caused by: Error: ECONNREFUSED")
  expect(ErrorText.listFrames(error)).not.toHaveLength(0)
  expect(errnoOf(error)).toBe("EEXIST")
})

it("SQLite's error for a violated constraint is recognized if it comes from another realm", () => {
  // 2067 is the result code SQLITE_CONSTRAINT_UNIQUE.
  const violation = errorOfOtherRealm("UNIQUE constraint failed: users.name", { errcode: 2067 })
  expect(describeViolation(violation)).toEqual({ kind: "Unique", constraint: "users.name" })
})

it("an object whose getter for the message throws is described by an ellipsis", () => {
  class Broken {
    get message(): string {
      throw new Error("unreadable")
    }
  }
  expect(ErrorText.describeError(new Broken())).toContain("…")
})

it("a wrapped foreign error keeps its message but no other field, even if its name is no string", () => {
  // A symbol can't be put into a text, so the name of the class must be used instead.
  const thrown = Object.assign(new SdkException(), { name: Symbol("odd") })
  const asCause = attach(new Error("failed"), thrown)
  const asFailureOfCommand = inCommand("Till", "Buy", thrown)
  for (const error of [asCause, asFailureOfCommand]) {
    expect(inspect(error)).toContain("SdkException: card declined")
    expect(inspect(error)).not.toContain("secret")
  }
})

/**
 * An instance of a class with a `message`, so it looks like a foreign error. When a query returns it, it must
 * nevertheless be treated as an answer.
 */
class Receipt extends Schema.Class<Receipt>("Receipt")({ message: Schema.String }) {}

/**
 * `Buy` schedules the job `Charge`. When both attempts have failed, the command `Unpaid` stores the text of
 * the error as the state, which the query `Last` returns. Until then, the state is empty.
 */
class Till extends StateMachine.Service<Till>()("test/Till", {
  state: Schema.String,
  initial: "",
  jobs: { Charge: { maxAttempts: 2, onFailure: "Unpaid" } },
  commands: {
    Buy: {
      apply: (state, _, meta) => {
        meta.schedule("Charge", {})
        return { state }
      }
    },
    Unpaid: { payload: { error: Schema.String }, apply: (_, { error }) => ({ state: error }) }
  },
  queries: { Last: { success: Receipt, read: (message) => new Receipt({ message }) } }
}) {}

it.effect.each([
  {
    failure: "fails with a foreign error",
    handler: () => Effect.fail(new SdkException()),
    reason: "SdkException: card declined",
    isDefect: false
  },
  {
    failure: "returns a Promise",
    handler: () => Promise.reject(new Error("late")) as unknown as Effect.Effect<never, SdkException>,
    reason: "the handler of Charge must return an Effect. Wrap an async function in Effect.tryPromise",
    isDefect: true
  }
])(
  "if a job's handler $failure, onFailure gets the reason, and each attempt logs it",
  ({ handler, isDefect, reason }) => {
    const logs = LogCapture.make()
    const node = Layer.provideMerge(Till.layerJobs({ Charge: handler }), Till.layerMemory)
    const test = Effect.gen(function* () {
      const till = yield* Till
      yield* till.Buy()

      // Let time pass until both attempts have failed, and `Unpaid` has stored the reason.
      while ((yield* till.Last()).message === "") yield* TestClock.adjust("1 second")
      expect((yield* till.Last()).message).toBe(reason)

      const linesWithReason = logs.entries.filter(({ text }) => text.includes(reason))
      const annotations = linesWithReason.map((entry) => entry.annotations)
      expect(annotations).toMatchObject([
        { job: "Charge", attempt: 1 },
        { job: "Charge", attempt: 2 }
      ])
      expect(annotations[0]).toHaveProperty("jobId")
    }).pipe(Effect.provide(Layer.provide(node, logs.layer)))

    // `layerMemory` fails a test in which a job has a defect, unless the test declares that it expects one.
    return isDefect ? RaftTest.expectFailure(reason)(test) : test
  }
)
