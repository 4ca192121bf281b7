/**
 * Tests that a timer or job that fails while its node is over the memory quota keeps only the beginning of
 * its error, so that many failures take little further memory. The node is real, and the size of its heap is
 * fake.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import { Heap } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const longError = `no such plan ${"x".repeat(300)}`

/** `Plan` schedules a timer and a job, which both fail with `longError` 5 seconds later. */
class Billing extends StateMachine.Service<Billing>()("test/Billing", {
  state: Schema.Int,
  initial: 0,
  jobs: { Charge: {} },
  commands: {
    Plan: {
      apply: (state, _, meta) => {
        meta.schedule("Renew", {}, { after: "5 seconds" })
        meta.schedule("Charge", {}, { after: "5 seconds" })
        return { state }
      }
    },
    Renew: {
      apply: () => {
        throw new StateMachine.CommandDefect(longError)
      }
    }
  }
}) {}

const memoryQuotaBytes = 400

/** Lets a timer and a job fail while the heap has this size, and returns the errors that they keep. */
const failWithHeapOf = Effect.fnUntraced(
  function* (heapBytes: number) {
    let currentBytes = 0
    const usedBytes = () => currentBytes
    const heap = { limitBytes: 1000, usedBytes, allocatedBytes: usedBytes, requestCollection: Effect.void }
    const app = Billing.layerJobs({ Charge: () => new StateMachine.PermanentFailure({ message: longError }) })
    const cluster = yield* RaftTest.make(Billing, { app, config: { memoryQuotaBytes }, size: 1 }).pipe(
      Effect.provideService(Heap, heap)
    )
    yield* cluster.expectFailure("no such plan")
    yield* cluster.client(Billing).Plan()
    // The node measures its heap shortly after that entry.
    currentBytes = heapBytes
    yield* cluster.advance("6 seconds")
    const failed = yield* cluster.node("n1").scheduled({ state: "Failed" })
    assert.lengthOf(failed, 2)
    return failed.map(({ lastError }) => lastError!)
  },
  Effect.provide(Logger.layer([]))
)

it.effect("below the quota, a failed timer and a failed job keep their whole errors", () =>
  Effect.gen(function* () {
    for (const error of yield* failWithHeapOf(0)) assert.include(error, longError)
  })
)

it.effect(
  "over the quota, a failed timer and a failed job keep 60 characters of their errors, and three dots",
  () =>
    Effect.gen(function* () {
      for (const error of yield* failWithHeapOf(memoryQuotaBytes)) {
        assert.match(error, /^.{60}\.{3}$/)
        assert.include(error, "no such plan")
      }
    })
)
