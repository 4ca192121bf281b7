/**
 * The state machine of `bun-and-deno.runtimes.test.ts`. `Add` returns the new total, so the replies show
 * whether each write was applied exactly once.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

export class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { success: Schema.Int, apply: (total) => ({ state: total + 1, success: total + 1 }) } }
}) {}
