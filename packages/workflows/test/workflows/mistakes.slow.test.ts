/** Tests which workflows are reported for a step inside a race, or for a name that is used twice. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Layer, Schedule, Schema, type Scope, Stream } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import type { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as Step from "../../src/Step.ts"
import * as Releases from "../support/Releases.ts"
import { byId, drive, nap, Order, provideNode, show, startOrder } from "../support/Releases.ts"

type Code = Effect.Effect<unknown, unknown, Releases.Services | WorkflowInstance | Scope.Scope>

const Child = Workflow.make("Child", byId)
const Approval = DurableDeferred.make("approval")
const Silence = DurableDeferred.make("silence")

const work = (name: string) => Activity.make({ name, execute: Effect.sleep(100) })

const savedRace = (name: string, ...effects: [Code, ...Array<Code>]) =>
  DurableDeferred.raceAll({ name, success: Schema.Void, error: Schema.Unknown, effects })

/** Runs an order that consists of `code` and a nap, so that `code` is replayed. It gets its approval late. */
const run = Effect.fnUntraced(function* (code: Code) {
  const app = Releases.make()
  const release = Layer.merge(
    Order.toLayer(() => Effect.andThen(Effect.mapError(code, String), nap("replay"))),
    Child.toLayer(() => nap("clearing"))
  )
  const { state } = yield* app.during(
    release,
    startOrder.pipe(
      Effect.tap(drive(Step.signal(Order, { id: "1" }, Approval, undefined))),
      Effect.flatMap(show)
    )
  )
  return { state, defects: app.defects, errors: app.log.linesAt("Error") }
}, provideNode)

describe("a mistake fails a test and is logged, and the workflow continues", () => {
  const inRace = "is inside Effect.race or Effect.timeout, where a replay can take the other branch. Use"
  const wait = Step.wait(Silence, { timeout: "1 second" })
  const mistakes: ReadonlyArray<readonly [string, Code]> = [
    [`the step "a" ${inRace} the option timeout of Step.make`, Effect.timeout(work("a"), "1 day")],
    [`the step "b" ${inRace}`, Effect.raceFirst(work("b"), Effect.never)],
    [`the step "c" ${inRace}`, savedRace("outer", Effect.timeout(work("c"), "1 day"))],
    [`the step "d" ${inRace}`, DurableDeferred.into(Effect.race(work("d"), Effect.never), Silence)],
    [
      `the wait for "approval" ${inRace} Step.wait`,
      Effect.timeoutOption(DurableDeferred.await(Approval), "1 day")
    ],
    [`the sleep "nap" ${inRace}`, Effect.race(nap("nap"), DurableDeferred.await(Silence))],
    [`the child Child ${inRace}`, Effect.timeout(Child.execute({ id: "1" }), "1 day")],
    [
      'the step "a" is used twice, and only returns its first result. Give each step its own name',
      Effect.andThen(work("a"), Step.make("a", Effect.void))
    ],
    ['the sleep "nap" is used twice', Effect.andThen(nap("nap"), nap("nap"))],
    ['the race "r" is used twice', Effect.andThen(savedRace("r", work("a")), savedRace("r", work("b")))]
  ]
  it.effect.each(mistakes)("%s", ([message, code]) =>
    Effect.map(run(code), ({ defects, errors, state }) => {
      expect(defects).toContainEqual(expect.stringContaining(message))
      expect(errors).toContainEqual(expect.stringContaining(message))
      expect(state).toBe("completed")
    })
  )

  const mistakenWaits: ReadonlyArray<readonly [string, Code]> = [
    [`${inRace} only the option timeout of Step.wait`, Effect.timeout(wait, "1 day")],
    ["is used twice, and only returns its first result. Give each wait its own", Effect.andThen(wait, wait)]
  ]
  it.effect.each(mistakenWaits)("only the wait, and none of its parts, %s", ([message, code]) =>
    Effect.map(run(code), ({ defects, state }) => {
      expect(defects).not.toHaveLength(0)
      for (const defect of defects) expect(defect).toContain(`the wait "silence" ${message}`)
      expect(state).toBe("completed")
    })
  )

  it.effect("a hundred mistakes give only the five lines a minute that the log allows", () =>
    Effect.map(run(Effect.replicateEffect(work("a"), 101)), ({ errors }) => expect(errors).toHaveLength(5))
  )
})

describe("a correct workflow is not reported", () => {
  const thirdAttempt = Activity.make({
    name: "flaky",
    error: Schema.String,
    execute: Effect.flatMap(Activity.CurrentAttempt, (attempt) =>
      attempt < 3 ? Effect.fail("busy") : Effect.void
    )
  })
  const both = Effect.andThen(work("a"), thirdAttempt)
  const approval = DurableDeferred.await(Approval)
  const child = Child.execute({ id: "1" })
  const correct: ReadonlyArray<readonly [string, Code]> = [
    ["Activity.retry with a count", Activity.retry(both, { times: 5 })],
    [
      "Activity.retry with a schedule",
      Activity.retry(both, { name: "both", schedule: Schedule.spaced(100) })
    ],
    ["Activity.raceAll", Activity.raceAll("first", [work("a"), work("b")])],
    ["Effect.all with concurrency", Effect.all([work("a"), nap("b"), child], { concurrency: 2 })],
    [
      "merged streams",
      Stream.runDrain(Stream.merge(Stream.fromEffect(work("a")), Stream.fromEffect(work("b"))))
    ],
    [
      "a concurrent stream",
      Stream.runDrain(Stream.mapEffect(Stream.make("a", "b", "c"), work, { concurrency: 2 }))
    ],
    ["a step with a timeout", Step.make("a", Effect.sleep(100), { timeout: "1 minute", abortable: true })],
    ["a timeout inside a step", Step.make("a", Effect.timeoutOption(Effect.never, 100))],
    ["one deferred that is awaited twice", Effect.andThen(approval, approval)],
    [
      "two waits with their own names",
      Effect.forEach(["first", "second"], (name) => Step.wait(Silence, { name, timeout: "1 second" }))
    ],
    [
      "two saved races with one deadline",
      Effect.forEach(["a", "b"], (name) => savedRace(name, work(name), nap("deadline")))
    ],
    // The child sleeps, and its parent must not take that for a failure.
    [
      "a parent that looks at its child's exit",
      Effect.filterOrFail(Effect.exit(child), Exit.isSuccess, () => "the child has failed")
    ]
  ]
  it.effect.each(correct)("%s", ([, code]) =>
    Effect.map(run(code), (result) => expect(result).toEqual({ state: "completed", defects: [], errors: [] }))
  )

  it.effect("a step's undo, and a compensation with a timeout", () => {
    const code = Effect.all([
      Step.make("charge", Effect.void, { undo: Effect.sleep(100) }),
      Workflow.withCompensation(work("a"), () => Effect.orDie(Effect.timeout(work("refund"), "1 minute"))),
      Effect.fail("sold out")
    ])
    return Effect.map(run(code), (result) =>
      expect(result).toEqual({ state: "failed", defects: [], errors: [] })
    )
  })
})
