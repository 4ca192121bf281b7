/**
 * Checks that the workflows which each release has stored continue without repeating a step. The files come
 * from two applications:
 *
 * - The _orders_ (`Workflows.ts`) are workflows.
 * - The _purchases_ (`SharedWorkflows.ts`) are workflows that share their children.
 *
 * `Releases.ts` describes the recordings. If a test fails, fix the code, and never the recording.
 */
import * as path from "node:path"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { startingAt } from "./RecordingClock.ts"
import {
  copyToTemporary,
  dayAfterRecording,
  monthAfterRecording,
  recordingsRoot,
  restore,
  scenario,
  versions
} from "./Releases.ts"
import * as SharedWorkflows from "./SharedWorkflows.ts"
import * as Workflows from "./Workflows.ts"
import * as Orders from "../upgrade/Orders.ts"
import { RaftWorkflows } from "@effect-raft/workflows/RaftWorkflows"

/**
 * These releases did not store which children a workflow had read. Once their dead workflows have outlived
 * `keepFinished`, such a child may be gone, so a retry needs `force`.
 */
const versionsBeforeLinks = ["85a80ca3c", "61baa8373"]

/** Asserts that a plain retry of this dead workflow of an early release is refused. */
const expectRetryNeedsForce = Effect.fnUntraced(function* (id: string) {
  const { message } = yield* Effect.flip(RaftWorkflows.use(({ retry }) => retry(id)))
  expect(message).toMatch(/started by an earlier release.*--force/)
})

/**
 * Starts the purchases on `directory` twice: a minute after the recording, and a month later, when their
 * sleeps are over. Asserts that they execute only the steps that the recording has not.
 */
const checkPurchases = Effect.fnUntraced(function* (version: string, directory: string) {
  const { awaitState, Purchase, purchases } = SharedWorkflows
  const steps: Array<string> = []
  const node = SharedWorkflows.layer(directory, { onStep: (step) => steps.push(step), hasBug: () => false })

  // The upgrade leaves each purchase in its state.
  yield* Effect.forEach(purchases, ({ purchase, state }) => awaitState(purchase, state)).pipe(
    Effect.provide(node)
  )
  expect(steps).toEqual([])

  // A month later, the payments have outlived `keepFinished`. The suspended purchases continue by themselves,
  // and the dead ones are retried. One that has only read its payment must not be forced, or it would pay.
  const purchasesIn = (wanted: string) =>
    purchases.filter(({ state }) => state === wanted).map(({ purchase }) => purchase)
  const force = versionsBeforeLinks.includes(version)
  const suspended = purchasesIn("suspended")
  const dead = purchasesIn("failed")
  const retried = force ? dead.filter(({ id }) => id.endsWith("dead-payer")) : dead
  yield* Effect.gen(function* () {
    for (const purchase of suspended) yield* awaitState(purchase, "completed")
    for (const purchase of dead) {
      // Like any saved request, this duplicate lets old holds lapse.
      const id = yield* Purchase.execute(purchase, { discard: true })
      if (force) yield* expectRetryNeedsForce(id)
      if (!retried.includes(purchase)) continue
      yield* RaftWorkflows.use(({ retry }) => retry(id, { force }))
      yield* awaitState(purchase, "completed")
    }
  }).pipe(Effect.provide(node), startingAt(monthAfterRecording))
  expect(steps.toSorted()).toEqual([...suspended, ...retried].map(({ id }) => `ship ${id}`).toSorted())
})

for (const version of versions) {
  const file = (name: string) => path.join(recordingsRoot, version, name)

  scenario(`the sleeping, finished and dead workflows of release ${version} repeat no step`, () =>
    Effect.gen(function* () {
      const { dead, finished, sleeping } = Workflows.orders
      const directory = yield* copyToTemporary(file("workflows"))
      const steps: Array<string> = []
      const node = Workflows.layer(directory, { onStep: (step) => steps.push(step), hasBug: () => false })

      // A day later, the sleep is over. These requests have the keys of recorded workflows, so they only wait
      // for the results.
      yield* Effect.forEach([sleeping, finished], (order) => Orders.Order.execute(order)).pipe(
        Effect.provide(node),
        startingAt(dayAfterRecording)
      )
      expect(steps).toEqual(["charge sleeping"])

      // A month later, the dead one has outlived `keepFinished`. It still answers a repeated request, and can
      // be retried.
      yield* Effect.gen(function* () {
        const id = yield* Orders.start(dead)
        const workflows = yield* RaftWorkflows
        expect(yield* workflows.show(id)).toMatchObject({ state: "failed", error: "TypeError: a bug" })
        const force = versionsBeforeLinks.includes(version)
        if (force) yield* expectRetryNeedsForce(id)
        yield* workflows.retry(id, { force })
        yield* Orders.awaitState(id, "completed")
      }).pipe(Effect.provide(node), startingAt(monthAfterRecording))
      expect(steps).toEqual(["charge sleeping", "charge dead"])
    })
  )

  describe(`the sleeping, dead and waiting workflows of release ${version} that share children`, () => {
    scenario("repeat no step on their data directory", () =>
      Effect.flatMap(copyToTemporary(file("shared-workflows/data")), (directory) =>
        checkPurchases(version, directory)
      )
    )

    scenario("repeat no step after a restore of their backup", () =>
      Effect.flatMap(restore(file("shared-workflows/all.backup"), Workflows.member), (directory) =>
        checkPurchases(version, directory)
      )
    )
  })
}
