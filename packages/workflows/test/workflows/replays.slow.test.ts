/**
 * A workflow that wakes sends all its earlier requests again, and queries must answer them as a command
 * would. Each test runs one real runner, with an in-memory state machine, on virtual time.
 */
import { fromReason, VersionNotActive } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as DurableQueue from "effect/workflow/DurableQueue"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const numbered = { payload: { n: Schema.Int }, idempotencyKey: ({ n }: { n: number }) => `${n}` }
const Parent = Workflow.make("Parent", numbered)
/** A child sleeps `n` seconds, and then does its work. */
const Child = Workflow.make("Child", numbered)
const Jobs = DurableQueue.make({ name: "jobs", ...numbered })

type Machine = ClusterMachine["Service"]
type Body = Effect.Effect<
  unknown,
  never,
  WorkflowEngine | WorkflowInstance | PersistedQueue.PersistedQueueFactory
>

const sleep = (name: string, seconds: number) =>
  DurableClock.sleep({ name, duration: seconds * 1000, inMemoryThreshold: 0 })

/** The commands that store a workflow's progress. The others renew leases, and depend on the time. */
const countedCommands = ["SaveRequest", "SaveReplies", "ResetRequest", "OfferElement"] as const

/** Makes the steps of a test, and what they record. */
const makeFixture = () => {
  /** The `n` of each activity, child and job that has done its work. */
  const worked: Array<number> = []
  let logEntries = 0
  const work = (n: number) => Effect.sync(() => void worked.push(n))
  const activity = (n: number) => Activity.make({ name: `step ${n}`, execute: work(n) })

  const withCounts = (machine: Machine): Machine => {
    const counted = countedCommands.map((name) => [
      name,
      (...args: ReadonlyArray<never>) =>
        Effect.suspend(() => {
          logEntries += 1
          return (machine[name] as (...args: ReadonlyArray<never>) => Effect.Effect<unknown, unknown>)(
            ...args
          )
        })
    ])
    return { ...machine, ...(Object.fromEntries(counted) as Partial<Machine>) }
  }

  /** Runs `test` beside a runner whose `Parent` executes `body`, while the clock advances. */
  const run = Effect.fnUntraced(function* <E>(
    body: (n: number) => Body,
    test: Effect.Effect<void, E, WorkflowEngine | RaftWorkflows.RaftWorkflows>,
    wrap: (machine: Machine) => Machine = withCounts
  ) {
    const machine = Layer.provide(
      Layer.effect(ClusterMachine, Effect.map(ClusterMachine, wrap)),
      ClusterMachine.layerMemory
    )
    const app = Layer.mergeAll(
      Parent.toLayer(({ n }) => Effect.asVoid(body(n))),
      Child.toLayer(({ n }) => Effect.andThen(sleep("nap", n), activity(n))),
      DurableQueue.worker(Jobs, ({ n }) => Effect.andThen(Effect.sleep("1 second"), work(n))),
      RaftWorkflows.layer
    ).pipe(
      Layer.provide(Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)),
      Layer.provideMerge(VirtualRunner.layer("one", machine, {}, { keepFinished: "5 minutes" }))
    )
    const fiber = yield* Effect.forkChild(Effect.provide(test, app))
    while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("1 second")
    yield* Fiber.join(fiber)
  })

  return { activity, logEntries: () => logEntries, run, worked }
}
type Fixture = ReturnType<typeof makeFixture>

/** Starts a `Parent` and waits for its end. It polls, because a caller that waits repeats its request. */
const complete = Effect.fnUntraced(function* (n: number) {
  const workflows = yield* RaftWorkflows.RaftWorkflows
  const id = yield* Parent.execute({ n }, { discard: true })
  while ((yield* workflows.show(id)).state !== "completed") yield* Effect.sleep("1 second")
  return id
})

const inTurn = (rounds: number, round: (n: number) => Body): Body =>
  Effect.forEach(Array.range(1, rounds), round)

/** Workflows that do one piece of work in each of their rounds, and wake at least once for it. */
const loops: Record<string, (rounds: number, fixture: Fixture) => Body> = {
  "activities and sleeps": (rounds, { activity }) =>
    inTurn(rounds, (n) => Effect.andThen(activity(n), sleep(`${n}`, 1))),
  "deferreds that it completes itself": (rounds, { activity }) =>
    inTurn(rounds, (n) =>
      Effect.andThen(DurableDeferred.into(activity(n), DurableDeferred.make(`${n}`)), sleep(`${n}`, 1))
    ),
  children: (rounds) => inTurn(rounds, (n) => Child.execute({ n })),
  "concurrent children": (rounds) =>
    Effect.forEach(Array.range(1, rounds), (n) => Child.execute({ n }), { concurrency: "unbounded" }),
  jobs: (rounds) => inTurn(rounds, (n) => DurableQueue.process(Jobs, { n })),
  "concurrent jobs": (rounds) =>
    Effect.forEach(Array.range(1, rounds), (n) => DurableQueue.process(Jobs, { n }), {
      concurrency: "unbounded"
    })
}

it.effect.each(Object.keys(loops))("the log grows in proportion to a workflow's %s", (kind) =>
  Effect.gen(function* () {
    const entriesPerRound = Effect.fnUntraced(function* (rounds: number) {
      const fixture = makeFixture()
      yield* fixture.run(() => loops[kind]!(rounds, fixture), Effect.asVoid(complete(0)))
      assert.sameMembers(fixture.worked, Array.range(1, rounds))
      return fixture.logEntries() / rounds
    })
    const among3 = yield* entriesPerRound(3)
    const among30 = yield* entriesPerRound(30)
    // The margin is for wakes that happen to coincide, and then share a replay.
    assert.isAtMost(among30, 1.2 * among3)
  })
)

it.effect("a node that lacks the query HasElement runs each job once", () => {
  const fixture = makeFixture()
  const refuse = () => Effect.fail(fromReason(new VersionNotActive({ needed: 1, current: 0 })))
  return fixture.run(
    () => loops["concurrent jobs"]!(3, fixture),
    Effect.map(complete(0), () => assert.sameMembers(fixture.worked, [1, 2, 3])),
    (machine) => ({ ...machine, HasElement: Object.assign(refuse, machine.HasElement) })
  )
})

describe("a child that someone else has started", () => {
  const detached = { discard: true, detached: true } as const

  it.effect.each([
    { name: "awaits it after its end", afterSeconds: 10, ask: Child.execute({ n: 5 }) },
    { name: "detaches it after its end", afterSeconds: 10, ask: Child.execute({ n: 5 }, detached) },
    { name: "detaches it while it runs", afterSeconds: 0, ask: Child.execute({ n: 5 }, detached) }
  ])("does not run again for the replay of a parent that $name", ({ afterSeconds, ask }) => {
    const { run, worked } = makeFixture()
    const test = Effect.gen(function* () {
      yield* Child.execute({ n: 5 }, { discard: true })
      yield* Effect.sleep(afterSeconds * 1000)
      yield* complete(0)
      // A detached child that was started again would need this time.
      yield* Effect.sleep("10 seconds")
      assert.deepStrictEqual(worked, [5])
    })
    return run(() => Effect.andThen(ask, sleep("long", 400)), test)
  })

  it.effect("is found without reading the links of its other parents", () => {
    let largestAnswer = 0
    const withSizes = (machine: Machine): Machine => {
      const measured = (payload: Parameters<Machine["RequestsOfEntity"]>[0]) =>
        Effect.tap(machine.RequestsOfEntity(payload), ({ length }) =>
          Effect.sync(() => {
            largestAnswer = Math.max(largestAnswer, length)
          })
        )
      return { ...machine, RequestsOfEntity: Object.assign(measured, machine.RequestsOfEntity) }
    }
    const test = Effect.gen(function* () {
      yield* Child.execute({ n: 1 })
      for (const n of Array.range(1, 5)) {
        yield* Parent.execute({ n }, { discard: true })
        yield* Effect.sleep("1 second")
      }
      assert.strictEqual(largestAnswer, 1)
    })
    return makeFixture().run(
      () => Effect.andThen(Child.execute({ n: 1 }), sleep("long", 400)),
      test,
      withSizes
    )
  })

  it.effect("costs its parent no log entry at a wake", () =>
    Effect.gen(function* () {
      const entriesWith = Effect.fnUntraced(function* (first: Body) {
        const { logEntries, run } = makeFixture()
        const sleeps = inTurn(10, (n) => sleep(`${n}`, 1))
        const test = Effect.andThen(Child.execute({ n: 1 }), Effect.asVoid(complete(0)))
        yield* run(() => Effect.andThen(first, sleeps), test)
        return logEntries()
      })
      const without = yield* entriesWith(Effect.void)
      // The one entry is the first request for the child.
      assert.strictEqual(yield* entriesWith(Child.execute({ n: 1 })), without + 1)
    })
  )
})

describe("a child that ended more than keepFinished ago", () => {
  it.effect("does not run again for the replay of its parent", () => {
    const { run, worked } = makeFixture()
    return run(
      () => Effect.andThen(Child.execute({ n: 1 }), sleep("long", 400)),
      Effect.map(complete(0), () => assert.deepStrictEqual(worked, [1]))
    )
  })

  it.effect("runs again for a new parent, although it is still stored", () => {
    const { run, worked } = makeFixture()
    // The second parent starts before the child expires. Its sleep is not stored, so no command deletes the
    // child before the parent asks for it.
    const body = (n: number) => Effect.andThen(Effect.sleep(n * 1000), Child.execute({ n: 1 }))
    const test = Effect.gen(function* () {
      yield* complete(0)
      yield* complete(400)
      assert.deepStrictEqual(worked, [1, 1])
    })
    return run(body, test)
  })
})

it.effect("a node that lags behind an expiry gives the next workflow none of the old steps", () => {
  const { activity, run, worked } = makeFixture()
  // For stale reads, each key keeps the first id that it has had.
  const firstIds = new Map<string, string | null>()
  const lagging = (machine: Machine): Machine => {
    const read = (...args: Parameters<Machine["RequestWithKey"]>) =>
      Effect.map(machine.RequestWithKey(...args), (id) => {
        const [{ primaryKey }, options] = args
        firstIds.set(primaryKey, firstIds.get(primaryKey) ?? id)
        return options?.consistency === "stale" ? firstIds.get(primaryKey)! : id
      })
    return { ...machine, RequestWithKey: Object.assign(read, machine.RequestWithKey) }
  }
  const body = () =>
    Effect.all([
      activity(10),
      Child.execute({ n: 1 }),
      DurableQueue.process(Jobs, { n: 20 }),
      sleep("end", 1)
    ])
  const test = Effect.gen(function* () {
    yield* complete(0)
    yield* Effect.sleep("6 minutes")

    yield* complete(0)
    assert.deepStrictEqual(worked, [10, 1, 20, 10, 1, 20])
  })
  return run(body, test, lagging)
})
