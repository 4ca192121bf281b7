/**
 * The state machine and the cluster for `schedule/failed-items.slow.test.ts`. The state machine `Billing` has
 * _items_ (timers and jobs) that fail on demand. It exists in SQL, where it has a disk quota, and in memory,
 * where it has a memory quota. The nodes are real, and the size of their heap is fake.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Heap } from "../../src/RaftNode.ts"
import * as StateMachine from "../../src/StateMachine.ts"

type Kind = "in SQL" | "in memory"

/** Every item has a text as its payload. This one is near the largest size, and makes its item fail. */
export const largeFailingText = "x".repeat(60_000)
const payload = { text: Schema.String }

/**
 * The payload of the command `Plan`, which schedules `count` equal items. `Renew` is a timer, and `Pay`,
 * `Loop` and `Wire` are jobs.
 */
const plan = {
  name: Schema.Literals(["Renew", "Pay", "Loop", "Wire"]),
  count: Schema.Int,
  afterMillis: Schema.Int,
  ...payload
}

/** When a `Loop` job has failed, the command `Again` schedules another one that fails, and so on. */
const jobs = {
  Pay: { payload },
  Loop: { payload, onFailure: "Again" },
  Wire: { payload, maxAttempts: 1 }
} as const

/** The part of a handler's `meta` that both kinds of state machine have. */
type Meta = Pick<StateMachine.ApplyMeta, "timestampMillis"> & {
  schedule(
    name: "Renew" | "Pay" | "Loop" | "Wire",
    fields: { text: string },
    options: { after: number }
  ): void
}

/**
 * Defines the same state machine in SQL and in memory. It has `cronCount` crons, each of which schedules a
 * failing `Pay` job every second.
 *
 * - `Plan` schedules items. It has `freesSpace`, so that it also works over the quota.
 * - `Renew` throws if its text begins with "x", until a test sets `world.isFixed`.
 * - `Settle` is an ordinary command, which is refused over the quota.
 * - `Fill` takes the database over its quota of `quotaBytes`, and `Free` undoes that. In memory they change
 *   nothing.
 * - The query `Runs` counts the calls of `Renew` and `Settle` that have succeeded.
 */
const defineMachines = ({
  cronCount,
  quotaBytes,
  world
}: {
  cronCount: number
  quotaBytes: number
  world: { isFixed: boolean }
}) => {
  const crons = Object.fromEntries(
    Array.from({ length: cronCount }, (_, index) => [
      `pay${index}`,
      { cron: Cron.parseUnsafe("* * * * * *"), run: "Pay", payload: { text: `x${index}` } } as const
    ])
  )
  const scheduleItems = ({ afterMillis, count, name, text }: Schema.Struct.Type<typeof plan>, meta: Meta) => {
    for (let item = 0; item < count; item++) meta.schedule(name, { text }, { after: afterMillis })
  }
  const scheduleNextLoop = (meta: Meta) => meta.schedule("Loop", { text: largeFailingText }, { after: 100 })
  const throwIfFailing = (text: string) => assert.isTrue(world.isFixed || !text.startsWith("x"), "typo")
  const countRun = (sql: SqlMachine.Sql) => {
    sql.run`INSERT INTO runs VALUES (1)`
  }

  class Sql extends SqlMachine.Service<Sql>()("test/Billing", {
    migrations: ["CREATE TABLE runs (a); CREATE TABLE files (bytes BLOB)"],
    jobs,
    crons,
    commands: {
      Plan: { payload: plan, freesSpace: true, apply: (_, fields, meta) => scheduleItems(fields, meta) },
      Renew: {
        payload,
        apply: (sql, { text }) => {
          throwIfFailing(text)
          countRun(sql)
        }
      },
      Again: { apply: (_, __, meta) => scheduleNextLoop(meta) },
      Settle: { apply: countRun },
      Fill: {
        apply: (sql) => {
          sql.run`INSERT INTO files VALUES (zeroblob(${quotaBytes + 100_000}))`
        }
      },
      Free: {
        apply: (sql) => {
          sql.run`DELETE FROM files`
        }
      }
    },
    queries: { Runs: { success: Schema.Int, read: (sql) => sql.all`SELECT 1 FROM runs`.length } }
  }) {}
  class Memory extends StateMachine.Service<Memory>()("test/Billing", {
    state: Schema.Int,
    initial: 0,
    jobs,
    crons,
    commands: {
      Plan: {
        payload: plan,
        freesSpace: true,
        apply: (state, fields, meta) => {
          scheduleItems(fields, meta)
          return { state }
        }
      },
      Renew: {
        payload,
        apply: (state, { text }) => {
          throwIfFailing(text)
          return { state: state + 1 }
        }
      },
      Again: {
        apply: (state, _, meta) => {
          scheduleNextLoop(meta)
          return { state }
        }
      },
      Settle: { apply: (state) => ({ state: state + 1 }) },
      Fill: { apply: (state) => ({ state }) },
      Free: { freesSpace: true, apply: (state) => ({ state }) }
    },
    queries: { Runs: { success: Schema.Int, read: (state) => state } }
  }) {}
  // The tests use only the methods that both have.
  return { "in SQL": Sql, "in memory": Memory as unknown as typeof Sql }
}

const memoryQuotaBytes = 400
const maxItemsPerCommand = 20

/**
 * Starts a cluster, by default with one node and no crons, and returns the helpers to control it. The default
 * disk quota is small, because nodes take long to hash a large database.
 */
export const startBilling = Effect.fnUntraced(function* (
  kind: Kind,
  options?: { cronCount?: number; quotaMiB?: number; size?: number }
) {
  const { cronCount = 0, quotaMiB = 1, size = 1 } = options ?? {}
  const quotaBytes = quotaMiB * 2 ** 20
  const world = {
    /** Until this is set, a timer or job fails if its text begins with "x". */
    isFixed: false,
    /** While this is set, a job that begins never ends. */
    isHanging: false,
    /** The size of the fake heap. */
    heapBytes: 0,
    /** The beginning of the text of each attempt of a job, in order. */
    attempts: [] as Array<string>
  }
  const Billing = defineMachines({ cronCount, quotaBytes, world })[kind]
  /**
   * The handler of all jobs. The job's text says what it does: "hang" never ends, "settle" calls `Settle`,
   * one that begins with "x" fails permanently, and any other succeeds.
   */
  const work = ({ text }: { readonly text: string }) =>
    Effect.gen(function* () {
      world.attempts.push(text.slice(0, 10))
      if (text === "hang" || world.isHanging) return yield* Effect.never
      if (text === "settle") return yield* Billing.use((client) => client.Settle())
      if (text.startsWith("x") && !world.isFixed)
        return yield* new StateMachine.PermanentFailure({ message: "refused" })
    })
  const usedBytes = () => world.heapBytes
  const heap = { limitBytes: 1000, usedBytes, allocatedBytes: usedBytes, requestCollection: Effect.void }
  const cluster = yield* RaftTest.make(Billing, {
    app: Billing.layerJobs({ Pay: work, Loop: work, Wire: work }),
    config: { diskQuotaBytes: quotaBytes, memoryQuotaBytes },
    size,
    timeoutScale: 10,
    trace: false
  }).pipe(Effect.provideService(Heap, heap))
  const billing = cluster.client(Billing)
  const leader = Effect.map(cluster.awaitLeader(), cluster.node)
  const list = (state: "Failed" | "Pending") =>
    Effect.flatMap(leader, (node) => node.scheduled({ state, limit: 10_000 }))
  return {
    billing,
    cluster,
    list,
    world,
    /** Schedules `count` items with this name and text, in as many commands as that takes. */
    add: Effect.fnUntraced(function* (
      name: typeof plan.name.Type,
      text: string,
      { afterMillis = 0, count = 1 }: { afterMillis?: number; count?: number } = {}
    ) {
      for (let left = count; left > 0; left -= maxItemsPerCommand)
        yield* billing.Plan({ name, text, count: Math.min(left, maxItemsPerCommand), afterMillis })
    }),
    countAttempts: (text: string) => world.attempts.filter((each) => each === text).length,
    /** Takes the state machine over its quota, and waits until the node has noticed. */
    exceedQuota: Effect.gen(function* () {
      world.heapBytes = memoryQuotaBytes + 100
      yield* billing.Fill()
      yield* cluster.advance("1 second")
    }),
    /** Undoes `exceedQuota`, and waits until the node has noticed. */
    freeSpace: Effect.gen(function* () {
      world.heapBytes = 0
      yield* billing.Free()
      yield* cluster.advance("1 second")
    }),
    /** Retries or cancels all failed items, as an operator would, and then lets 10 seconds pass. */
    forAllFailed: Effect.fnUntraced(function* (method: "retryScheduled" | "cancelScheduled") {
      const ids = (yield* list("Failed")).map(({ id }) => id)
      yield* cluster.drive(Effect.forEach(ids, (yield* leader)[method], { concurrency: 16 }))
      yield* cluster.advance("10 seconds")
    })
  }
})
