/**
 * A payment provider, and the steps in which the model's workflows call it. Like a real provider, it charges
 * at most once for each step, but its replies may get lost after it has charged.
 */
import { RetryAfter } from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../../src/Step.ts"
import { type AttemptFailure, makeResult, type StepOfRun, toId } from "./History.ts"
import type { Charge } from "./Scenario.ts"
import type { World } from "./World.ts"

/** The error of an attempt whose outcome the workflow can't know. */
export const noReplyMessage = "no reply from the provider"

/** A step that can't be given up doubles its backoff without end, so the provider must recover in time. */
const maxFailedCalls = 6

/** A call to the provider. The workflow has reached its step at `sentMillis`. */
interface Call extends StepOfRun {
  readonly sentMillis: number
}

/** Makes the step that calls the provider, in one of the ways that the guide allows. */
export const runCharge = Effect.fnUntraced(function* (world: World, at: StepOfRun, charge: Charge) {
  const call = { ...at, sentMillis: yield* world.noteReached(at) }
  const undo = attemptRefund(world, call)
  const make = (safety: { readonly undo?: typeof undo; readonly abortable?: boolean }) => {
    const step = Step.make(at.step, attemptCharge(world, call, charge), {
      success: Schema.String,
      error: Schema.String,
      maxAttempts: charge.maxAttempts,
      backoff: "3 seconds",
      timeout: "10 seconds",
      ...safety
    })
    return world.recordResult(at, step)
  }
  switch (charge.safety) {
    case "compensation":
      return yield* Workflow.withCompensation(make({}), () => Step.make(`${at.step}Undo`, undo))
    case "undo":
      return yield* make({ undo })
    case "abortable with undo":
      return yield* make({ undo, abortable: true })
    case "abortable":
      return yield* make({ abortable: true })
  }
})

/** Counts a call, and returns how many there were before it for this step. */
const countCall = ({ callCounts }: World, id: string): number => {
  const earlierCalls = callCounts.get(id) ?? 0
  callCounts.set(id, earlierCalls + 1)
  return earlierCalls
}

const drawFate = (world: World, id: string, charge: Charge): AttemptFailure | "declined" | "answered" => {
  const { charges, rng } = world
  const earlierCalls = countCall(world, id)
  if (earlierCalls >= maxFailedCalls) return "answered"
  // Only a first attempt times out, so that a step never ends with an error that a storage could also have.
  if (earlierCalls === 0 && rng.happens(0.1)) return "timeout"
  if (rng.happens(0.15)) return "RetryAfter"
  if (rng.happens(charge.failureChance)) return rng.oneOf(["lost reply", "lost reply", "lost request"])
  if (!charges.has(id) && rng.happens(0.1)) return "declined"
  return "answered"
}

const attemptCharge = Effect.fnUntraced(function* (world: World, call: Call, charge: Charge) {
  const at = { run: call.run, step: call.step }
  const id = toId(at)
  yield* world.record({ _tag: "Began", ...call, isJob: false })
  const fate = drawFate(world, id, charge)

  yield* Effect.sleep(charge.millis / 2)
  const isAccepted = fate === "answered" || fate === "lost reply" || fate === "timeout"
  // A step that is only abortable must need no undoing, so it stands for a request for a quote.
  if (isAccepted && charge.safety !== "abortable") {
    world.charges.add(id)
    yield* world.record({ _tag: "Charged", ...at })
  }
  yield* Effect.sleep(charge.millis / 2)

  if (fate !== "answered" && fate !== "declined") return yield* failAttempt(world, at, fate)
  yield* world.record({ _tag: "Ended", ...at, isJob: false })
  const result = makeResult(at, world.nextSerial())
  return fate === "answered" ? result : yield* Effect.fail(result)
})

/** Refunds the charge, if there is one. Only the first attempt may fail, so the attempts never run out. */
const attemptRefund = Effect.fnUntraced(function* (world: World, { run, sentMillis, step }: Call) {
  const at = { run, step: `${step}Undo` }
  yield* world.record({ _tag: "Compensated", run })
  yield* world.record({ _tag: "Began", ...at, sentMillis, isJob: false })
  const isLost = countCall(world, toId(at)) === 0 && world.rng.happens(0.3)
  yield* Effect.sleep(200)
  if (isLost) return yield* failAttempt(world, at, "lost request")

  world.charges.delete(toId({ run, step }))
  yield* world.record({ _tag: "Refunded", run, step })
  yield* world.record({ _tag: "Ended", ...at, isJob: false })
})

const failAttempt = Effect.fnUntraced(function* (world: World, at: StepOfRun, failure: AttemptFailure) {
  yield* world.record({ _tag: "AttemptFailed", ...at, failure })
  switch (failure) {
    case "timeout":
      return yield* Effect.never
    case "RetryAfter":
      return yield* new RetryAfter({ message: "the provider is busy", after: "8 seconds" })
    case "lost reply":
    case "lost request":
      return yield* Effect.fail(new Error(noReplyMessage))
  }
})
