/**
 * Tests the leader's tasks while the schedule is paused, as it is in a copy after `restore --paused`. The
 * nodes are real, and run on virtual time. They have two state machines, `Orders` and `Notes`.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Leadership from "../src/Leadership.ts"
import type { RaftNode } from "../src/RaftNode.ts"
import * as StateMachine from "../src/StateMachine.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import { Orders } from "./support/Orders.ts"

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}

type ToLayer = (
  task: Effect.Effect<void>,
  options?: Leadership.Options
) => Layer.Layer<never, never, RaftNode>

describe.each<{ readonly name: string; readonly toLayer: ToLayer }>([
  { name: "layer", toLayer: (task, options) => Leadership.layer("reminders", () => task, options) },
  {
    name: "run",
    toLayer: (task, options) => Layer.effectDiscard(Effect.forkScoped(Leadership.run(() => task, options)))
  }
])("a task of Leadership.$name", ({ toLayer }) => {
  /**
   * Starts a cluster whose task does `work`. `events` says when the task has started and ended, on any node.
   */
  const start = Effect.fnUntraced(function* (work: Effect.Effect<void>, options?: Leadership.Options) {
    const events: Array<string> = []
    const record = (event: string) => Effect.sync(() => events.push(event))
    const task = Effect.ensuring(Effect.andThen(record("start"), work), record("end"))
    const cluster = yield* RaftTest.make([Orders, Notes], { app: toLayer(task, options) })
    /** Makes a call at the leader, and gives the task one millisecond to react. */
    const atLeader = Effect.fnUntraced(function* <E>(
      call: (node: RaftNode["Service"]) => Effect.Effect<void, E>
    ) {
      yield* cluster.drive(call(cluster.node(yield* cluster.awaitLeader())))
      yield* cluster.advance(1)
    })
    yield* cluster.until("the task starts", () => events.length > 0)
    return { atLeader, cluster, events }
  })

  it.effect(
    "is interrupted at once by a pause, which is logged, and starts again at once on a resume",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const { atLeader, cluster, events } = yield* start(Effect.never)
        yield* atLeader((node) => node.pauseSchedule())
        assert.deepEqual(events, ["start", "end"])
        yield* cluster.advance("5 seconds")
        assert.deepEqual(events, ["start", "end"])
        assert.lengthOf(
          logs.lines.filter((line) => line.includes("waits, because the schedule is paused")),
          1
        )
        yield* atLeader((node) => node.resumeSchedule())
        assert.deepEqual(events, ["start", "end", "start"])
      }).pipe(Effect.provide(logs.layer))
    }
  )

  it.effect("does not start in a cluster that starts paused, until every state machine is resumed", () =>
    Effect.gen(function* () {
      const { atLeader, cluster, events } = yield* start(Effect.never)
      yield* atLeader((node) => node.pauseSchedule())
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* atLeader((node) => node.resumeSchedule({ machine: Orders.key }))
      yield* cluster.advance("5 seconds")
      assert.deepEqual(events, ["start", "end"])
      yield* atLeader((node) => node.resumeSchedule({ machine: Notes.key }))
      assert.deepEqual(events, ["start", "end", "start"])
    })
  )

  it.effect("keeps running while only one command is paused", () =>
    Effect.gen(function* () {
      const { atLeader, events } = yield* start(Effect.never)
      yield* atLeader((node) => node.pauseSchedule({ name: "Add" }))
      assert.deepEqual(events, ["start"])
    })
  )

  it.effect("keeps running during a pause if it has runWhilePaused", () =>
    Effect.gen(function* () {
      const { atLeader, events } = yield* start(Effect.never, { runWhilePaused: true })
      yield* atLeader((node) => node.pauseSchedule())
      assert.deepEqual(events, ["start"])
    })
  )

  it.effect("does not run again on a resume if it has succeeded in this term", () =>
    Effect.gen(function* () {
      const { atLeader, events } = yield* start(Effect.void)
      yield* atLeader((node) => node.pauseSchedule())
      yield* atLeader((node) => node.resumeSchedule())
      assert.deepEqual(events, ["start", "end"])
    })
  )
})
