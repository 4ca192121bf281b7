/** A command that exceeds a limit fails alone, and the evaluator's own work is bounded. */
import { ErrorText } from "@effect-raft/core/unstable"
import { expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Database } from "../../../src/internal/sql/Database.ts"
import type { Sql } from "../../../src/SqlMachine.ts"
import { onAll, start } from "../../support/EvaluatedNotes.ts"

const recurse = (sql: Sql): number => sql.all`SELECT 1`.length + recurse(sql)

const alone = { size: 1, config: { requestTimeoutMillis: 250 } }

const runaways: ReadonlyArray<readonly [string, string, (sql: Sql) => unknown]> = [
  ["overflows the stack", "call stack", recurse],
  [
    "loops over statements without end",
    "statements",
    (sql) => {
      while (true) sql.execute("SELECT 1")
    }
  ],
  [
    "writes 100 MB",
    "has written more than",
    (sql) => {
      for (let count = 0; count < 100; count++) sql.run`INSERT INTO files VALUES (${new Uint8Array(1e6)})`
    }
  ],
  ["returns 5 MB", "Read large results with a query", () => "x".repeat(5e6)],
  ["returns a reply of another type", "does not match the schema", () => 1]
]

for (const [what, detail, runaway] of runaways)
  it.effect(`a handler that ${what} fails alone, and no node stops`, () =>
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
    const { add, proposeAll } = yield* start({ a: buggyHelper })
    const [failure] = yield* proposeAll(add("a"))
    expect(ErrorText.format(failure as Error)).toMatch(/at the command Add of test\/Notes.*buggyHelper/s)
  })
)

it.effect("a command that has overrun its time is not run again for a minute", () =>
  Effect.gen(function* () {
    const { add, block, cluster, proposeAll, runs } = yield* start({ slow: (): void => block(260) }, alone)
    expect(String(yield* proposeAll(add("slow")))).toContain("too long")
    expect(String(yield* proposeAll(add("slow")))).toContain("an earlier attempt")
    yield* proposeAll(add("a"))
    yield* cluster.advance("61 seconds")
    yield* proposeAll(add("slow"))
    expect(runs).toEqual(["slow", "a", "slow"])
  })
)

it.effect(
  "a command warns at 80 % of its time, its writes and its reply, but not for a pause of the process",
  () =>
    Effect.gen(function* () {
      const handlers = {
        fast: (): void => block(190),
        paused: (): void => block(240, 10),
        slow: (): void => block(210),
        writing: (sql: Sql) => void sql.execute("INSERT INTO files VALUES (?)", [new Uint8Array(3.5e6)]),
        replying: () => "x".repeat(3.5e6)
      }
      const { add, block, cluster, proposeAll } = yield* start(handlers, alone)
      const { monitor } = cluster.local(cluster.nodeIds[0]!).running.replicas.listed[0]!.view()
      const { mock } = vi.spyOn(monitor!, "onNearLimit")
      for (const name of Object.keys(handlers)) yield* proposeAll(add(name))
      expect(mock.calls.map(([method, limit]) => `${method} ${limit}`)).toEqual([
        "Add commandTime",
        "Add commandWrites",
        "Add replySize"
      ])
    })
)

it.effect("a pause of the process fails neither a command nor the retry of one that has thrown", () =>
  Effect.gen(function* () {
    const paused = (): void => block(260, 10)
    const buggy = () => {
      paused()
      throw new Error("a bug")
    }
    const { add, block, proposeAll, runs, texts } = yield* start({ paused, buggy }, alone)
    for (const text of ["paused", "buggy", "buggy"]) yield* proposeAll(add(text))
    expect([yield* texts, runs.join()]).toEqual([["paused"], "paused,buggy,buggy"])
  })
)

it.effect("a timer survives one overrun, and fails if it overruns twice", () =>
  Effect.gen(function* () {
    const pauses = [260]
    const { add, block, proposeAll, runs, texts } = yield* start(
      {
        a: (_, meta) =>
          ["paused", "slow"].forEach((text, after) => meta.schedule("Add", { text }, { after })),
        paused: (): void => block(pauses.pop() ?? 0),
        slow: (): void => block(260)
      },
      alone
    )
    yield* proposeAll(add("a"))
    expect([yield* texts, runs.join()]).toEqual([["a,paused"], "a,paused,paused,slow,slow"])
  })
)

it.effect("a batch ends with its time slice", () =>
  Effect.gen(function* () {
    const applied: Array<number> = []
    const work = (): void => {
      applied.push(node.appliedIndex())
      block(3)
    }
    const { add, block, node, proposeAll } = yield* start({ a: work, b: work, c: work })
    yield* proposeAll(add("a"), add("b"), add("c"))
    expect(applied.map((index) => index - applied[0]!)).toEqual([0, 0, 2])
  })
)

for (const config of [{ maxQueuedRequests: 1 }, { maxUncommittedBytes: 1000 }])
  it.effect(`a call beyond ${Object.keys(config)[0]} is refused without an evaluation`, () =>
    Effect.gen(function* () {
      const { add, proposeAll, runs } = yield* start({}, { config })
      const [, refused] = yield* proposeAll(add("a".repeat(1000)), add("b"))
      expect(refused).toMatchObject({ _tag: "Overloaded", bound: Object.keys(config)[0] })
      expect(runs).not.toContain("b")
    })
  )

it.effect("a call that has waited for four request timeouts fails without effect", () =>
  Effect.gen(function* () {
    const config = { requestTimeoutMillis: 100 }
    // Each of them ends its batch, and the next batch waits for the disk.
    const work = (): void => block(25)
    const texts = Array.from("abcdefghijkl")
    const handlers = Object.fromEntries(texts.map((text) => [text, work]))
    const { add, block, cluster, proposeAll, runs } = yield* start(handlers, { config })
    for (const id of cluster.nodeIds) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), 60)
    const late = (yield* proposeAll(...texts.map(add), add("late"))).at(-1)
    expect(late).toMatchObject({ _tag: "Overloaded", bound: "commandWaitMillis" })
    expect(runs).not.toContain("late")
  })
)

it.effect("calls whose callers give up are not evaluated, and make the evaluator begin with the newest", () =>
  Effect.gen(function* () {
    const { add, cluster, leader, node, runs } = yield* start({})
    // The first command's entry is not committed meanwhile, so the others wait for the evaluator.
    for (const id of cluster.nodeIds) yield* cluster.disk.setWriteLatency(cluster.ownerOf(id), 450)
    const propose = (text: string) =>
      Effect.forkChild(Effect.result(node.propose(add(text))), { startImmediately: true })
    yield* propose("first")
    yield* cluster.advance(1)
    const impatient = yield* Effect.forEach(["a", "b", "c"], propose)
    const old = yield* Effect.forEach(["x", "y", "z"], propose)
    yield* cluster.advance(400)
    const recent = yield* propose("recent")
    yield* Fiber.interruptAll(impatient)
    yield* cluster.drive(Fiber.joinAll([recent, ...old]))
    expect([runs, cluster.leaders()]).toEqual([["first", "recent", "x", "y", "z"], [leader]])
  })
)

it.effect("the time in which the node prepares a large schema does not count against the first command", () =>
  Effect.gen(function* () {
    const { add, block, proposeAll, texts } = yield* start({}, alone)
    const spy = vi.spyOn(Database.prototype, "useGuards")
    spy.mockImplementation(function (this: Database, isOverQuota) {
      spy.mockRestore()
      block(260)
      return this.useGuards(isOverQuota)
    })
    yield* proposeAll(add("a"))
    expect(yield* texts).toEqual(["a"])
  })
)

it.effect.each([
  { size: 3, millis: 240, fails: false },
  { size: 3, millis: 260, fails: true },
  { size: 1, millis: 2900, fails: false },
  { size: 1, millis: 3100, fails: true }
])("with $size voters, a command of $millis ms fails: $fails", ({ fails, millis, size }) =>
  Effect.gen(function* () {
    const config = { requestTimeoutMillis: 3000 }
    const { add, block, proposeAll } = yield* start({ a: (): void => block(millis) }, { size, config })
    const [outcome] = yield* proposeAll(add("a"))
    const advice = /command Add has taken too long.*in batches.*migration.*electionTimeout/
    expect(outcome).toMatchObject(
      fails ? { detail: expect.stringMatching(advice) as unknown } : { isError: false }
    )
  })
)
