/** Errors that aren't `instanceof Error`: those of another realm, and of classes that don't extend it. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { inspect } from "node:util"
import * as Vm from "node:vm"
import { describeViolation } from "@effect-raft/sqlite/internal/sql/Errors"
import { errnoOf } from "../../src/internal/raft/ports/SyncDirectory.ts"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as StateMachine from "../../src/StateMachine.ts"
import { inCommand } from "../../src/internal/machines/model/Handler.ts"
import { attach } from "../../src/internal/util/LocalCause.ts"
import * as ErrorText from "../../src/internal/util/ErrorText.ts"

const inOtherRealm = (message: string, fields: object = {}): unknown =>
  Vm.runInNewContext("Object.assign(new Error(message), fields)", { message, fields })

class SdkException {
  message = "card declined"
  apiKey = "secret"
  cause = { authorization: "secret" }
}

it("an error of another realm keeps its message, cause, stack trace and code", () => {
  const error = inOtherRealm("fetch failed", { cause: inOtherRealm("ECONNREFUSED"), code: "EEXIST" })
  expect(ErrorText.messageOf(error)).toBe("fetch failed")
  expect(ErrorText.describeError(error)).toBe("Error: fetch failed; caused by: Error: ECONNREFUSED")
  expect(ErrorText.listFrames(error)).not.toHaveLength(0)
  expect(errnoOf(error)).toBe("EEXIST")
  const violation = inOtherRealm("UNIQUE constraint failed: users.name", { errcode: 2067 })
  expect(describeViolation(violation)).toEqual({ kind: "Unique", constraint: "users.name" })
})

it("an object whose message can't be read is still described", () => {
  class Broken {
    get message(): string {
      throw new Error("unreadable")
    }
  }
  expect(ErrorText.describeError(new Broken())).toContain("…")
})

it("a foreign error becomes a cause without its other fields, whatever its name is", () => {
  const thrown = Object.assign(new SdkException(), { name: Symbol("odd") })
  for (const error of [attach(new Error("failed"), thrown), inCommand("Till", "Buy", thrown)]) {
    expect(inspect(error)).toContain("SdkException: card declined")
    expect(inspect(error)).not.toContain("secret")
  }
})

class Receipt extends Schema.Class<Receipt>("Receipt")({ message: Schema.String }) {}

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
  // An answer that looks like a foreign error must stay an answer.
  queries: { Last: { success: Receipt, read: (message) => new Receipt({ message }) } }
}) {}

it.effect.each([
  { handler: () => Effect.fail(new SdkException()), reason: "SdkException: card declined" },
  {
    handler: () => Promise.reject(new Error("late")) as unknown as Effect.Effect<never, SdkException>,
    reason: "the handler of Charge must return an Effect. Wrap an async function in Effect.tryPromise",
    isDefect: true
  }
])("a failed job's onFailure and annotated log lines say: $reason", ({ handler, isDefect, reason }) => {
  const warnings: Array<object> = []
  const logger = Logger.make(({ fiber, message }) => {
    if (String(message).includes(reason)) warnings.push(fiber.getRef(References.CurrentLogAnnotations))
  })
  const node = Layer.provideMerge(Till.layerJobs({ Charge: handler }), Till.layerMemory)
  return Effect.gen(function* () {
    const till = yield* Till
    yield* till.Buy()
    while ((yield* till.Last()).message === "") yield* TestClock.adjust("1 second")
    expect((yield* till.Last()).message).toBe(reason)
    expect(warnings).toMatchObject([1, 2].map((attempt) => ({ job: "Charge", attempt })))
    expect(warnings[0]).toHaveProperty("jobId")
  }).pipe(Effect.provide(Layer.provide(node, Logger.layer([logger]))), (test) =>
    isDefect === true ? RaftTest.expectFailure(reason)(test) : test
  )
})
