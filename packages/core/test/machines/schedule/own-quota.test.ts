/** The 8 MiB that the schedule may hold if its machine has `hasOwnQuota`. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"

/** With this payload, 139 timers fit into the schedule, but not together with their errors. */
const text = "x".repeat(60_000)

/** Starts a machine whose timers each schedule their successor, and throw while `world.isBroken`. */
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
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const { billing, readShare } = yield* start()
    // These take 82 % of 8 MiB.
    for (let count = 0; count < 115; count++) yield* billing.Subscribe()
    assert.closeTo((yield* readShare)!, 0.82, 0.01)
    assert.match(lines.join("\n"), /test\/Billing uses 8\d % of its limit "schedule"/)

    yield* Effect.repeat(Effect.isSuccess(billing.Subscribe()), { while: (isAccepted) => isAccepted })
    assert.closeTo((yield* readShare)!, 1, 0.01)
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
})

it.effect("timers whose errors have filled the schedule run only if they are retried during a pause", () =>
  Effect.gen(function* () {
    const { billing, cluster, node, readShare, world } = yield* start()
    const listFailed = node.scheduled({ state: "Failed", limit: 1000 })
    yield* cluster.expectFailure("no such plan")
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

    yield* node.pauseSchedule({ name: "Renew" })
    for (const { id } of failed) yield* node.retryScheduled(id)
    yield* node.resumeSchedule()
    yield* cluster.advance("1 second")
    assert.isEmpty(yield* listFailed)
    const pending = yield* node.scheduled({ state: "Pending", limit: 1000 })
    assert.lengthOf(pending, timerCount)
    for (const { id } of failed)
      assert.notInclude(
        pending.map((item) => item.id),
        id
      )
  }).pipe(Effect.provide(Logger.layer([])))
)
