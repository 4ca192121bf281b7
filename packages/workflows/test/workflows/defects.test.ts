/** Tests which defects of a workflow are reported, and how often. */
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { Activity, DurableDeferred } from "effect/workflow"
import type { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as Releases from "../support/Releases.ts"
import { Order, provideNode, startOrder } from "../support/Releases.ts"

type Code = Effect.Effect<void, never, Releases.Services | WorkflowInstance>

const dyingStep = Activity.make({ name: "charge", execute: Effect.die(new Error("in the step")) })

const cases: ReadonlyArray<readonly [string, Code, ReadonlyArray<string>]> = [
  ["a step's defect that ends the workflow is reported once", dyingStep, ["Error: in the step"]],
  [
    "a step's defect in a saved race is reported once",
    DurableDeferred.raceAll({
      name: "race",
      success: Schema.Void,
      error: Schema.Never,
      effects: [dyingStep]
    }),
    ["Error: in the step"]
  ],
  [
    "a workflow's own defect is reported after it has caught that of a step",
    Effect.catchDefect(dyingStep, () => Effect.die(new Error("in the workflow"))),
    ["Error: in the step", "Error: in the workflow"]
  ]
]

it.effect.each(cases)("%s", ([, code, defects]) =>
  Effect.gen(function* () {
    const app = Releases.make()
    const release = Order.toLayer(() => code)
    yield* app.during(release, startOrder)
    expect(app.defects).toEqual(defects)
  }).pipe(provideNode)
)
