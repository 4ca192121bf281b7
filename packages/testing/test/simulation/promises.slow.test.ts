/** A promise never settles in a simulation. Workflows must run all the same, and any other wait must fail. */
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

const describeFailure = (simulation: Effect.Effect<unknown>) =>
  Effect.catchDefect(Effect.as(simulation, "it passes"), (defect) => Effect.succeed(String(defect)))

describe("a workflow that a job starts with execute, as in the guide", () => {
  const Payment = Workflow.make("Payment", {
    payload: { id: Schema.Int },
    idempotencyKey: ({ id }) => `${id}`
  })

  const makeApp = (charge: Effect.Effect<void>) =>
    Shop.layerJobs({ Pay: (order) => Payment.execute(order, { discard: true }) }).pipe(
      Layer.provide(Payment.toLayer(() => Activity.make({ name: "charge", execute: charge }))),
      Layer.provide(RaftRunner.layerMemory)
    )

  it.effect("runs its step for every order", () =>
    Effect.gen(function* () {
      let charges = 0
      const app = makeApp(Effect.sync(() => charges++))
      const { operations } = yield* RaftTest.simulate([Shop, ClusterMachine], ordering, { ...oneRun, app })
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

  // If this fails after an update of Effect, `withSynchronousHashing` needs another way.
  it("gets the id that it has in production, without a promise, and Effect's hashing is restored", async () => {
    const executionId = Payment.executionId({ id: 7 })
    const inSimulation = Promises.withSynchronousHashing(() => Effect.runSync(executionId))
    assert.isUndefined(Digest.sha256.implementation)
    assert.strictEqual(inSimulation, await Effect.runPromise(executionId))
  })
})

describe("a job", () => {
  const simulateJob = (pay: (order: { readonly id: number }) => Effect.Effect<unknown, unknown>) =>
    describeFailure(RaftTest.simulate(Shop, ordering, { ...oneRun, app: Shop.layerJobs({ Pay: pay }) }))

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
  ] as const)("that $0 fails the run with its line", ([, pay]) =>
    Effect.map(simulateJob(pay), (message) =>
      assert.match(message, /Stuck: .*waiting for a promise.*\n +at chargeCard \(\S*promises\.slow\.test\.ts/)
    )
  )

  const resumedByFiber = Effect.flatMap(Effect.context(), (services) =>
    Effect.callback<void>((resume) => {
      Effect.runForkWith(services)(Effect.map(Effect.sleep(50), () => resume(Effect.void)))
    })
  )
  const chargeWithoutWaiting = Effect.sync(() => void chargeCard())

  it.effect.each([
    ["waits for a callback that another fiber resumes", resumedByFiber],
    [
      "creates a promise, and then waits only for such a callback",
      Effect.andThen(chargeWithoutWaiting, resumedByFiber)
    ],
    ["waits for nothing under a timeout", Effect.ignore(Effect.timeout(Effect.never, 100))]
  ] as const)("that $0 passes", ([, job]) =>
    Effect.map(
      simulateJob(() => job),
      (message) => assert.strictEqual(message, "it passes")
    )
  )
})

it.effect("a storm exceeds the rate of calls, unless both that rate and an app are given", () =>
  Effect.gen(function* () {
    // The plan of seed 13 has a storm. Without one, at most 20 seconds make about 100 calls.
    const options = { seed: 13, runs: 1, operationsPerSecond: 5 }
    const withoutApp = yield* RaftTest.simulate(Shop, ordering, options)
    assert.isAbove(withoutApp.operations, 200)
    const app = Shop.layerJobs({ Pay: () => Effect.void })
    const withApp = yield* RaftTest.simulate(Shop, ordering, { ...options, app })
    assert.isBelow(withApp.operations, 200)
  }).pipe(TestStopwatch.provide)
)
