/**
 * Tests the schedule of a state machine that has `hasOwnQuota`. No quota of the node covers such a schedule,
 * so it has a fixed limit of 8 MiB. Its _share_ is the fraction of that limit that is used. The tests run one
 * real node in simulated time.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

/** With this payload, 139 timers fit into the schedule, but not together with their errors. */
const text = "x".repeat(60_000)

/** Starts a state machine whose timers each schedule their successor, and throw while `world.isBroken`. */
const start = Effect.fnUntraced(function* () {
  const world = { isBroken: false }
  class Billing extends StateMachine.Service<Billing>()("test/Billing", {
    state: {
      hasOwnQuota: true,
      snapshot: () => [],
      restore: () => ({ add: () => {}, finish: () => ({}) })
    } satisfies StateMachine.Structure<object>,
    initial: () => ({}),
    commands: {
      Subscribe: {
        apply: (state, _, meta) => {
          meta.schedule("Renew", { text }, { after: "10 seconds" })
          return { state }
        }
      },
      Renew: {
        payload: { text: Schema.String },
        apply: (state, _, meta) => {
          if (world.isBroken) throw new StateMachine.CommandDefect("no such plan ".repeat(40))
          meta.schedule("Renew", { text }, { after: "1 day" })
          return { state }
        }
      }
    }
  }) {}
  const cluster = yield* RaftTest.make(Billing, { size: 1, trace: false })
  const node = cluster.node("n1")
  const readShare = Effect.map(node.status, ({ machines }) => machines[0]!.usage?.["schedule"])
  return { billing: cluster.client(Billing), cluster, node, readShare, world }
})

it.effect("the log and the status warn before the schedule is full", () => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const { billing, readShare } = yield* start()
    // 115 timers take 82 % of 8 MiB, and a node warns from 80 % on.
    for (let count = 0; count < 115; count++) yield* billing.Subscribe()
    assert.closeTo((yield* readShare)!, 0.82, 0.01)
    assert.match(logs.lines.join("\n"), /test\/Billing uses 8\d % of its limit "schedule"/)

    // Add timers until one is refused.
    yield* Effect.repeat(Effect.isSuccess(billing.Subscribe()), { while: (isAccepted) => isAccepted })
    assert.closeTo((yield* readShare)!, 1, 0.01)
  }).pipe(Effect.provide(logs.layer))
})

it.effect("timers whose errors have filled the schedule run only if they are retried during a pause", () =>
  Effect.gen(function* () {
    const { billing, cluster, node, readShare, world } = yield* start()
    const listFailed = node.scheduled({ state: "Failed", limit: 1000 })
    yield* cluster.expectFailure("no such plan")

    // Fill the schedule, and let all timers fail. Their errors take it over its limit.
    const timerCount = 139
    for (let count = 0; count < timerCount; count++) yield* billing.Subscribe()
    world.isBroken = true
    yield* cluster.advance("11 seconds")
    world.isBroken = false
    const failed = yield* listFailed
    assert.lengthOf(failed, timerCount)
    assert.isAbove((yield* readShare)!, 1)

    // Without a pause, a timer runs while the errors of the others leave no space for its successor.
    yield* node.retryScheduled(failed[0]!.id)
    yield* cluster.advance("1 second")
    assert.lengthOf(yield* listFailed, timerCount)

    // A retry clears the error of its timer. During a pause, all errors are cleared before any timer runs.
    yield* node.pauseSchedule({ name: "Renew" })
    for (const { id } of failed) yield* node.retryScheduled(id)
    yield* node.resumeSchedule()
    yield* cluster.advance("1 second")
    assert.isEmpty(yield* listFailed)

    // Every timer has run, so only their successors are pending.
    const pending = yield* node.scheduled({ state: "Pending", limit: 1000 })
    assert.lengthOf(pending, timerCount)
    const pendingIds = pending.map(({ id }) => id)
    for (const { id } of failed) assert.notInclude(pendingIds, id)
  }).pipe(Effect.provide(Logger.layer([])))
)
