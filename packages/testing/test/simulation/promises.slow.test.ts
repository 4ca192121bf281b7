/**
 * Tests what `RaftTest.simulate` does with an `app`, the application code that runs inside each node, and
 * above all with its promises.
 *
 * A simulated run is one synchronous call, so a promise never settles in it. A run in which a job waits for a
 * promise must therefore fail, or it would pass without having tested the job. Effect's workflows must run
 * all the same, although they normally use a promise to hash their ids (see Promises.ts).
 *
 * `TestStopwatch.provide` makes SQL statements take no real time, so that a slow host cannot change a run.
 */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, describe, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import * as Promises from "../../src/internal/simulation/Promises.ts"
import * as RaftTest from "../../src/RaftTest.ts"

/** Each order schedules a job `Pay`. The tests supply the code of that job. */
class Shop extends SqlMachine.Service<Shop>()("test/Shop", {
  migrations: ["CREATE TABLE orders (id INTEGER PRIMARY KEY)"],
  jobs: { Pay: { payload: { id: Schema.Int } } },
  commands: {
    Order: {
      apply: (sql, _, meta) => {
        const { id } = sql.get<{ id: number }>`INSERT INTO orders VALUES (NULL) RETURNING id`!
        meta.schedule("Pay", { id })
      }
    }
  }
}) {}

const ordering = RaftTest.workload(Shop, { next: () => ({ _tag: "Order" }) })

/** One short run without faults, which places about 15 orders. */
const oneRun = { runs: 1, size: 3, faults: "none", duration: "3 seconds", operationsPerSecond: 5 } as const

/** Runs a simulation, and returns the text of the defect with which it fails, or "it passes". */
const describeFailure = (simulation: Effect.Effect<unknown>) =>
  Effect.catchDefect(Effect.as(simulation, "it passes"), (defect) => Effect.succeed(String(defect)))

describe("a workflow that a job starts with execute", () => {
  const Payment = Workflow.make("Payment", {
    payload: { id: Schema.Int },
    idempotencyKey: ({ id }) => `${id}`
  })

  /** An app whose job `Pay` starts the workflow, and whose workflow has `charge` as its only step. */
  const makeApp = (charge: Effect.Effect<void>) =>
    Shop.layerJobs({ Pay: (order) => Payment.execute(order, { discard: true }) }).pipe(
      Layer.provide(Payment.toLayer(() => Activity.make({ name: "charge", execute: charge }))),
      Layer.provide(RaftRunner.layerMemory)
    )

  it.effect("runs its step for every order", () =>
    Effect.gen(function* () {
      let charges = 0
      const app = makeApp(
        Effect.sync(() => {
          charges += 1
        })
      )
      const { operations } = yield* RaftTest.simulate([Shop, ClusterMachine], ordering, { ...oneRun, app })
      // Each operation of the workload is one order.
      assert.isAbove(operations, 0)
      assert.strictEqual(charges, operations)
    }).pipe(TestStopwatch.provide)
  )

  it.effect("fails the simulation if its step always throws", () =>
    Effect.gen(function* () {
      const app = makeApp(Effect.die(new Error("a typo")))
      const simulation = RaftTest.simulate([Shop, ClusterMachine], ordering, { ...oneRun, app })
      assert.include(yield* describeFailure(simulation), "a typo")
    })
  )

  // If this fails after an update of Effect, `withSynchronousHashing` needs another way to avoid the promise.
  it("gets the same id from synchronous hashing as in production, and Effect's hashing is restored afterwards", async () => {
    const executionId = Payment.executionId({ id: 7 })
    // `runSync` would throw if the hashing waited for a promise.
    const inSimulation = Promises.withSynchronousHashing(() => Effect.runSync(executionId))
    assert.isUndefined(Digest.sha256.implementation)
    assert.strictEqual(inSimulation, await Effect.runPromise(executionId))
  })
})

describe("a job", () => {
  /** Simulates the shop with `pay` as its job, and returns the failure as `describeFailure` does. */
  const simulateJob = (pay: (order: { readonly id: number }) => Effect.Effect<unknown, unknown>) =>
    describeFailure(RaftTest.simulate(Shop, ordering, { ...oneRun, app: Shop.layerJobs({ Pay: pay }) }))

  /** Stands for a call of a library that returns a promise. The failure must point to this function. */
  const chargeCard = async (): Promise<void> => {}

  it.effect.each([
    ["always waits for a promise", () => Effect.promise(() => chargeCard())],
    [
      "waits for a promise for only some orders",
      ({ id }: { readonly id: number }) =>
        id % 3 === 0 ? Effect.tryPromise(() => chargeCard()) : Effect.void
    ],
    [
      "waits for a promise under a timeout",
      () =>
        Effect.ignore(
          Effect.timeout(
            Effect.promise(() => chargeCard()),
            100
          )
        )
    ]
  ] as const)("that %s fails the run, which says where the promise was created", ([, pay]) =>
    Effect.map(simulateJob(pay), (message) =>
      assert.match(message, /Stuck: .*waiting for a promise.*\n +at chargeCard \(\S*promises\.slow\.test\.ts/)
    )
  )

  /** Suspends its fiber as `Effect.promise` does, but is allowed, because no promise is involved. */
  const resumedByFiber = Effect.flatMap(Effect.context(), (services) =>
    Effect.callback<void>((resume) => {
      Effect.runForkWith(services)(Effect.map(Effect.sleep(50), () => resume(Effect.void)))
    })
  )

  /** Creates a promise, and drops it. */
  const chargeWithoutWaiting = Effect.sync(() => {
    void chargeCard()
  })

  it.effect.each([
    ["waits for a callback that another fiber resumes", resumedByFiber],
    [
      "creates a promise, and then waits only for such a callback",
      Effect.andThen(chargeWithoutWaiting, resumedByFiber)
    ],
    ["runs Effect.never under a timeout", Effect.ignore(Effect.timeout(Effect.never, 100))]
  ] as const)("that %s passes", ([, job]) =>
    Effect.map(
      simulateJob(() => job),
      (message) => assert.strictEqual(message, "it passes")
    )
  )
})

// During the fault `Storm`, clients don't pause between their calls. Each call may start any amount of work
// in an app, so `simulate` leaves out the storms if a user with an app has limited the rate.
it.effect("a storm exceeds operationsPerSecond, but is left out if the simulation also has an app", () =>
  Effect.gen(function* () {
    // The plan of seed 13 has a storm.
    const options = { seed: 13, runs: 1, operationsPerSecond: 5 }
    // A run lasts at most 20 seconds, which make about 100 calls at that rate. This bound is twice as high.
    const maxCallsWithoutStorm = 200

    const withoutApp = yield* RaftTest.simulate(Shop, ordering, options)
    assert.isAbove(withoutApp.operations, maxCallsWithoutStorm)

    const app = Shop.layerJobs({ Pay: () => Effect.void })
    const withApp = yield* RaftTest.simulate(Shop, ordering, { ...options, app })
    assert.isBelow(withApp.operations, maxCallsWithoutStorm)
  }).pipe(TestStopwatch.provide)
)
