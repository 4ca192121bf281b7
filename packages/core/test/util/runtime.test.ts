/** A node refuses to start on a runtime that lacks the methods of Node 26. */
import { expect, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (state) => ({ state: state + 1 }) } }
}) {}

/** Removes a method of `Map` until the scope closes. Node 24 and 25 lack those that the test removes. */
const removeFromMap = (name: string) => {
  const descriptor = Object.getOwnPropertyDescriptor(Map.prototype, name)!
  return Effect.acquireRelease(
    Effect.sync(() => Reflect.deleteProperty(Map.prototype, name)),
    () => Effect.sync(() => Reflect.defineProperty(Map.prototype, name, descriptor))
  )
}

it.effect("a node on an older runtime refuses to start, and names the Node that it needs", () =>
  Effect.gen(function* () {
    yield* removeFromMap("getOrInsert")
    yield* removeFromMap("getOrInsertComputed")
    const cause = yield* Layer.build(StateMachine.layerMemory(Counter)).pipe(Effect.sandbox, Effect.flip)
    expect(Cause.pretty(cause)).toContain("Use Node 26.1 or newer")
  })
)
