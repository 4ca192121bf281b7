/** A workflow runs each step once, also if the reads that activate it or fill its step cache fall short. */
import { fromReason, VersionNotActive } from "@effect-raft/core/RaftError"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as Step from "../../src/Step.ts"
import { pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

type Machine = ClusterMachine["Service"]

const chargeAndShip = (world: World) =>
  Effect.all([
    Step.make("charge", world.note("charge")),
    sleep("1 second"),
    Step.make("ship", world.note("ship"))
  ])

/** Makes a query whose first call gets no answer, and so times out after five seconds. */
const silentOnce = <Payload, A, E>(query: (payload: Payload) => Effect.Effect<A, E>) => {
  let calls = 0
  return (payload: Payload) =>
    Effect.suspend(() => {
      calls += 1
      return calls === 1 ? Effect.never : query(payload)
    })
}

stepTest("a cluster that lacks the query SavedSteps replays without it", function* (world) {
  const refuse = () => Effect.fail(fromReason(new VersionNotActive({ needed: 3, current: 2 })))
  yield* world.deploy(chargeAndShip(world), { SavedSteps: Object.assign(refuse, world.machine.SavedSteps) })
  yield* world.execute
  yield* pass("2 seconds")
  assert.deepEqual(world.events, ["charge", "ship"])
})

stepTest("a query for the saved steps that times out is repeated", function* (world) {
  const { SavedSteps } = world.machine
  yield* world.deploy(chargeAndShip(world), { SavedSteps: Object.assign(silentOnce(SavedSteps), SavedSteps) })
  yield* world.execute
  yield* pass("8 seconds")
  assert.deepEqual(world.events, ["charge", "ship"])
})

stepTest("an activation whose read times out is repeated", function* (world) {
  const { RequestWithKey } = world.machine
  const replacements = { RequestWithKey: Object.assign(silentOnce(RequestWithKey), RequestWithKey) }
  yield* world.deploy(chargeAndShip(world), replacements)
  yield* world.execute
  yield* pass("4 seconds")
  assert.deepEqual(world.events, [])
  yield* pass("4 seconds")
  assert.deepEqual(world.events, ["charge", "ship"])
})

stepTest("results that exceed one answer are replayed without a command", function* (world) {
  // The first five exceed the 4 MiB of an answer.
  const names = ["1", "2", "3", "4", "5", "6", "7"]
  const largeStep = (name: string) =>
    Step.make(name, Effect.as(world.note(name), "x".repeat(900_000)), { success: Schema.String })
  const savedKeys: Array<string | null> = []
  const SaveRequest: Machine["SaveRequest"] = (payload) =>
    Effect.suspend(() => {
      savedKeys.push(payload.request.primaryKey)
      return world.machine.SaveRequest(payload)
    })
  yield* world.deploy(Effect.andThen(Effect.forEach(names, largeStep), sleep("1 second")), { SaveRequest })
  const entityId = yield* world.execute
  yield* pass("2 seconds")

  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, names)
  assert.deepEqual(savedKeys, Array.from(new Set(savedKeys)))
  const { isComplete, steps } = yield* world.machine.SavedSteps({ entityType: "Workflow/Order", entityId })
  assert.deepEqual([isComplete, steps.length], [false, 5])
})
