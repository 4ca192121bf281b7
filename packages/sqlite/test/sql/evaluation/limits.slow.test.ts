/**
 * Tests the limits on a SQL command, and on the queue of commands that wait for the leader. A command that
 * exceeds a limit must fail without harming other commands or the node.
 *
 * Only the leader runs a handler, which is called the _evaluation_, and it evaluates one _batch_ of commands
 * at a time. A handler _overruns_ if it exceeds its time limit while it uses the CPU. A pause of the process
 * is not its fault.
 *
 * The clusters run in virtual time, with the state machine of `support/EvaluatedNotes.ts`. Its command `Add`
 * inserts a text into a table, and replies with the number of rows. `start` takes extra code for the handler
 * to run for certain texts, and returns these helpers:
 *
 * - `add(text)` makes the entry of such a command.
 * - `proposeAll` proposes entries to the leader at once, and returns the reply or the failure of each.
 * - `runs` lists the text of every run of the handler, on any node.
 * - `texts` waits half a second, and returns the stored texts of each node. `onAll` is that result for three
 *   equal nodes.
 * - `block(millis, busyMillis)` pretends that a handler takes `millis`, and uses the CPU for `busyMillis` of
 *   them, by default for all.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import { describe, expect, it, vi } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { Database } from "../../../src/internal/sql/Database.ts"
import type { Sql } from "../../../src/SqlMachine.ts"
import { onAll, start } from "../../support/EvaluatedNotes.ts"

/** Overflows the stack, and runs a statement at each level. */
const recurse = (sql: Sql): number => sql.all`SELECT 1`.length + recurse(sql)

/** On a single node, the time limit of a command is the request timeout. */
const singleNode = { size: 1, config: { requestTimeoutMillis: 250 } }

/** A little more than the time limit of `singleNode`. */
const overLimitMillis = 260

/**
 * Runs `action` once, within the next `useGuards`, which installs the node's triggers before a handler runs.
 */
const duringNextPreparation = (action: () => void) => {
  const spy = vi.spyOn(Database.prototype, "useGuards")
  spy.mockImplementation(function (this: Database, isOverQuota) {
    spy.mockRestore()
    action()
    return this.useGuards(isOverQuota)
  })
}

/** The CPU time of a handler that spends nearly all of its time in a pause of the process. */
const littleCpuMillis = 10

/**
 * Handlers that must fail, each with a part of the expected message. A command may write 4 MiB, and its reply
 * may have as much.
 */
const runaways: ReadonlyArray<{ what: string; detail: string; runaway: (sql: Sql) => unknown }> = [
  { what: "overflows the stack", detail: "call stack", runaway: recurse },
  {
    what: "loops over statements without end",
    detail: "statements",
    runaway: (sql) => {
      while (true) sql.execute("SELECT 1")
    }
  },
  {
    what: "writes 100 MB",
    detail: "has written more than",
    runaway: (sql) => {
      for (let count = 0; count < 100; count++) sql.run`INSERT INTO files VALUES (${new Uint8Array(1e6)})`
    }
  },
  { what: "returns 5 MB", detail: "Read large results with a query", runaway: () => "x".repeat(5e6) },
  { what: "returns a reply of another type", detail: "does not match the schema", runaway: () => 1 }
]

describe("a failing handler", () => {
  for (const { detail, runaway, what } of runaways)
    it.effect(`a handler that ${what} fails only its own command, and stops no node`, () =>
      Effect.gen(function* () {
        const { add, cluster, proposeAll, texts } = yield* start({ runaway })
        const [, failure] = yield* proposeAll(add("a"), add("runaway"), add("b"))
        expect(failure).toMatchObject({ _tag: "CommandFailed", isApplied: false })
        expect(failure).toHaveProperty("detail", expect.stringContaining(detail))
        expect(yield* texts).toEqual(onAll("a,b"))
        expect(cluster.nodeIds.filter((id) => cluster.local(id).running.stopped())).toEqual([])
      })
    )

  it.effect("the failure that the leader logs and returns has the stack of the handler", () =>
    Effect.gen(function* () {
      const buggyHelper = () => {
        throw new Error("a bug")
      }
      const logs = LogCapture.make()
      const { add, proposeAll } = yield* Effect.provide(start({ a: buggyHelper }), logs.layer)
      const [failure] = yield* proposeAll(add("a"))
      expect(ErrorText.format(failure as Error)).toMatch(/at the command Add of test\/Notes.*buggyHelper/s)
      const logged = logs.entries.map(({ cause, text }) => `${text} ${Cause.pretty(cause)}`)
      expect(logged).toContainEqual(expect.stringContaining("buggyHelper"))
    })
  )
})

describe("the time limit", () => {
  // With three voters, the limit is half of the default election timeout, or 250 ms. Nobody can depose a
  // single voter, so its limit is the request timeout.
  it.effect.each([
    { size: 3, millis: 240, result: "succeeds" },
    { size: 3, millis: 260, result: "fails with advice" },
    { size: 1, millis: 2900, result: "succeeds" },
    { size: 1, millis: 3100, result: "fails with advice" }
  ])("in a cluster of $size, a command that takes $millis ms $result", ({ millis, result, size }) =>
    Effect.gen(function* () {
      const config = { requestTimeoutMillis: 3000 }
      const { add, block, proposeAll } = yield* start({ a: (): void => block(millis) }, { size, config })
      const [outcome] = yield* proposeAll(add("a"))
      const advice = /command Add has taken too long.*in batches.*migration.*electionTimeout/
      if (result === "succeeds") expect(outcome).toMatchObject({ isError: false })
      else expect(outcome).toMatchObject({ detail: expect.stringMatching(advice) as unknown })
    })
  )

  it.effect("after a command has overrun its time limit, its retries fail without running for a minute", () =>
    Effect.gen(function* () {
      const { add, block, cluster, proposeAll, runs } = yield* start(
        { slow: (): void => block(overLimitMillis) },
        singleNode
      )
      expect(String(yield* proposeAll(add("slow")))).toContain("too long")
      expect(String(yield* proposeAll(add("slow")))).toContain("an earlier attempt")
      // Other commands still run.
      yield* proposeAll(add("a"))

      yield* cluster.advance("59 seconds")
      expect(String(yield* proposeAll(add("slow")))).toContain("an earlier attempt")

      // After 61 seconds, the handler runs again.
      yield* cluster.advance("2 seconds")
      yield* proposeAll(add("slow"))
      expect(runs).toEqual(["slow", "a", "slow"])
    })
  )

  it.effect(
    "a pause of the process is no overrun: a paused command succeeds, and one that also throws may be retried",
    () =>
      Effect.gen(function* () {
        const paused = (): void => block(overLimitMillis, littleCpuMillis)
        const buggy = () => {
          paused()
          throw new Error("a bug")
        }
        const { add, block, proposeAll, runs, texts } = yield* start({ paused, buggy }, singleNode)
        for (const text of ["paused", "buggy", "buggy"]) yield* proposeAll(add(text))
        expect(yield* texts).toEqual(["paused"])
        // After an overrun, the handler would not have run for the second "buggy".
        expect(runs.join()).toBe("paused,buggy,buggy")
      })
  )

  it.effect("a timer that overruns gets a second attempt, but no third", () =>
    Effect.gen(function* () {
      let isFirstAttempt = true
      const { add, block, proposeAll, runs, texts } = yield* start(
        {
          a: (_, meta) => {
            meta.schedule("Add", { text: "slowOnce" }, { after: 0 })
            meta.schedule("Add", { text: "slow" }, { after: 1 })
          },
          // This timer overruns only once, as it might because of a garbage collection.
          slowOnce: (): void => {
            if (isFirstAttempt) block(overLimitMillis)
            isFirstAttempt = false
          },
          slow: (): void => block(overLimitMillis)
        },
        singleNode
      )
      yield* proposeAll(add("a"))
      expect(yield* texts).toEqual(["a,slowOnce"])
      expect(runs.join()).toBe("a,slowOnce,slowOnce,slow,slow")
    })
  )

  it.effect(
    "the time in which the node prepares a large schema does not count against the first command",
    () =>
      Effect.gen(function* () {
        const { add, block, proposeAll, texts } = yield* start({}, singleNode)
        duringNextPreparation(() => block(overLimitMillis))
        yield* proposeAll(add("a"))
        expect(yield* texts).toEqual(["a"])
      })
  )
})

it.effect(
  "a command causes a warning at 80 % of its limit on time, writes or reply size, but not for a pause of the process",
  () =>
    Effect.gen(function* () {
      const handlers = {
        // The warning about time begins at 200 ms, so of these three only `slow` causes it.
        fast: (): void => block(190),
        paused: (): void => block(240, littleCpuMillis),
        slow: (): void => block(210),
        // 3.5 MB are 83 % of the 4 MiB that the writes and the reply may each have.
        writing: (sql: Sql) => {
          sql.execute("INSERT INTO files VALUES (?)", [new Uint8Array(3.5e6)])
        },
        replying: () => "x".repeat(3.5e6)
      }
      const { add, block, machine, node, proposeAll } = yield* start(handlers, singleNode)
      // The monitor of the state machine is what logs the warnings.
      const { monitor } = node.replicas.get(machine.id)!.view()
      const { mock } = vi.spyOn(monitor!, "onNearLimit")
      for (const name of Object.keys(handlers)) yield* proposeAll(add(name))
      expect(mock.calls.map(([method, limit]) => `${method} ${limit}`)).toEqual([
        "Add commandTime",
        "Add commandWrites",
        "Add replySize"
      ])
    })
)

describe("the queue of waiting commands", () => {
  it.effect("a batch takes no further command once it has run for 5 ms", () =>
    Effect.gen(function* () {
      /** The leader's applied index at each run of a handler. It is the same for all commands of a batch. */
      const applied: Array<number> = []
      const work = (): void => {
        applied.push(node.appliedIndex())
        block(3)
      }
      const { add, block, node, proposeAll } = yield* start({ a: work, b: work, c: work })
      yield* proposeAll(add("a"), add("b"), add("c"))
      // "a" and "b" take 6 ms together, so "c" runs only after their two entries have been applied.
      expect(applied.map((index) => index - applied[0]!)).toEqual([0, 0, 2])
    })
  )

  for (const { bound, limit } of [
    { bound: "maxQueuedRequests", limit: 1 },
    { bound: "maxUncommittedBytes", limit: 1000 }
  ] as const)
    it.effect(`a call that would exceed ${bound} is refused without an evaluation`, () =>
      Effect.gen(function* () {
        const { add, proposeAll, runs } = yield* start({}, { config: { [bound]: limit } })
        // The first command reaches either limit by itself.
        const [, refused] = yield* proposeAll(add("a".repeat(1000)), add("b"))
        expect(refused).toMatchObject({ _tag: "Overloaded", bound })
        expect(runs).not.toContain("b")
      })
    )

  it.effect("a call that has waited for four request timeouts fails without effect", () =>
    Effect.gen(function* () {
      const config = { requestTimeoutMillis: 100 }
      // Each of these twelve commands fills a batch, and each batch waits 60 ms for the disk. So the command
      // behind them would have to wait for much more than 400 ms.
      const work = (): void => block(25)
      const texts = Array.from("abcdefghijkl")
      const handlers = Object.fromEntries(texts.map((text) => [text, work]))
      const { add, block, cluster, proposeAll, runs } = yield* start(handlers, { config })
      for (const id of cluster.nodeIds) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), 60)
      const late = (yield* proposeAll(...texts.map(add), add("late"))).at(-1)
      expect(late).toMatchObject({
        _tag: "Overloaded",
        bound: "commandWaitMillis",
        limit: 4 * config.requestTimeoutMillis
      })
      expect(runs).not.toContain("late")
    })
  )

  it.effect(
    "when waiting callers give up, their commands are not evaluated, and the newest command goes before the older ones",
    () =>
      Effect.gen(function* () {
        const { add, cluster, leader, node, runs } = yield* start({})
        // The commit of the first command takes 450 ms, during which all the others wait in the queue.
        for (const id of cluster.nodeIds) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), 450)
        const propose = (text: string) =>
          Effect.forkChild(Effect.result(node.propose(add(text))), { startImmediately: true })
        yield* propose("first")
        yield* cluster.advance(1)

        const impatient = yield* Effect.forEach(["a", "b", "c"], propose)
        const old = yield* Effect.forEach(["x", "y", "z"], propose)
        yield* cluster.advance(400)
        const recent = yield* propose("recent")

        // Callers who give up after a long wait are a sign of overload. The queue then prefers new calls,
        // which can still be answered in time (see `AdmissionQueue` in the core).
        yield* Fiber.interruptAll(impatient)
        yield* cluster.drive(Fiber.joinAll([recent, ...old]))
        expect(runs).toEqual(["first", "recent", "x", "y", "z"])
        // The slow disks have caused no change of leader, which could also have affected the order.
        expect(cluster.leaders()).toEqual([leader])
      })
  )
})
