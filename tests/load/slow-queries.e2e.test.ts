/** Queries with slow statements: with files they continue in a child process, and without files in place. */
import { Caller, RaftNode } from "@effect-raft/core"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as fs from "node:fs"
import * as NodePath from "node:path"
import * as FileCluster from "../../packages/sqlite/test/support/FileCluster.ts"
import { temporaryDirectory } from "../../packages/sqlite/test/support/Files.ts"
import * as Children from "../support/fixtures/SqlChildren.ts"
import { accounts, makeLedger, runaway } from "../support/fixtures/Ledger.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const money = 100 * accounts
const scan = "SELECT sum(sum) AS n FROM accounts"

const withFiles = Effect.fnUntraced(function* (Ledger: ReturnType<typeof makeLedger> = makeLedger()) {
  const cluster = yield* FileCluster.make(["n1"], { snapshotEveryEntries: 50, snapshotTrailingEntries: 0 })
  const ledger = Context.get(yield* cluster.start("n1", Ledger), Ledger)
  yield* ledger.Read({ texts: [] })
  return { cluster, ledger }
})

const withoutFiles = (Ledger = makeLedger()) =>
  Effect.map(Layer.build(Ledger.layerMemory), (context) => ({ ledger: Context.get(context, Ledger) }))

const messageOf = <A, E extends Error>(call: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(call), ({ message }) => message)

const awaitChild = (otherThan?: number) =>
  Effect.map(
    FileCluster.waitUntil(
      Effect.sync(() => Children.of().find((pid) => pid !== otherThan)),
      (pid) => pid !== undefined
    ),
    (pid) => pid!
  )

describe.each([
  {
    where: "with files",
    start: (Ledger = makeLedger()) =>
      Effect.orDie(Effect.map(withFiles(Ledger), ({ ledger }) => ({ ledger })))
  },
  { where: "without files", start: withoutFiles }
])("$where", ({ start }) => {
  it.live(
    "slow statements are answered beyond maxQueryRows, with the values and the time of their query",
    () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        expect(yield* ledger.Report()).toEqual({ money, counted: 0, recorded: 0 })
        expect(yield* ledger.Catching()).toBe(money)
        expect(yield* ledger.FirstOfMany()).toBe(20_001)
        expect(yield* ledger.Values()).toBe(`${money},blob,integer,${2n ** 62n},8 ${money}`)
        const texts = [
          "SELECT unixepoch('subsec') AS now",
          "SELECT unixepoch('subsec') + 0 * sum(sum) AS now FROM accounts"
        ]
        const [cheap, slow] = JSON.parse(yield* ledger.Read({ texts })) as Array<unknown>
        expect(slow).toEqual(cheap)
      })
  )

  it.live("two slow statements that differ only in a Buffer each get their own rows", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      expect(yield* ledger.Blobs()).toBe("FE,FF")
    })
  )

  it.live("what cannot leave the event loop fails at maxQueryRows, and the error says why", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      const read = (...texts: Array<string>) => messageOf(ledger.Read({ texts }))
      const scans = Array.from({ length: 9 }, (_, at) => `${scan} WHERE sum > ${at}`)
      expect(yield* ledger.Read({ texts: scans.slice(1) })).toContain(`${money}`)
      expect(yield* read(...scans)).toMatch(/query Read exceeded maxQueryRows.*more than 8 slow/)
      expect(yield* read("SELECT sum(twice(sum)) FROM accounts")).toContain("the machine's functions")
      expect(yield* read(scan, ...Array<string>(2000).fill(`${scan} WHERE id < 4000`))).toContain(
        "at most 5000 rows"
      )
      expect(yield* messageOf(ledger.Changing())).toContain("'now' instead of Date.now()")
      expect(yield* messageOf(Stream.runHead(ledger.Report.changes()))).toContain("a live query")
    })
  )

  it.live("a slow statement has the same rules and limits as a cheap one", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      const read = (text: string) => messageOf(ledger.Read({ texts: [scan, text] }))
      const file = NodePath.join(yield* temporaryDirectory, "copy.db")
      expect(yield* read(`VACUUM INTO '${file}'`)).toContain("VACUUM")
      expect(yield* read(`ATTACH '${file}' AS other`)).toContain("ATTACH")
      expect(fs.existsSync(file)).toBe(false)
      expect(yield* read("SELECT a.id FROM accounts a, accounts b")).toContain("add a LIMIT")
      expect(yield* read("SELECT sum(sum) + random() FROM accounts")).toContain("only a command")
      expect(
        yield* read("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n")
      ).toContain("a recursion has more than")
    })
  )

  it.live("a query that would take hours ends at queryTimeout, and leaves no process", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start(makeLedger("500 millis"))
      // Which of the two depends on the load of the host. The package's own tests cover that rule.
      expect(yield* messageOf(ledger.Read({ texts: [runaway] }))).toMatch(
        /The query Read exceeded queryTimeout, which is 500 ms|too little CPU time to finish within 500 ms/
      )
      expect(Children.of()).toEqual([])
      yield* ledger.Move()
    })
  )
})

it.live(
  "point reads and a bare count start no child, a full-text search does, and it ends with its node",
  () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* withFiles()
      const texts = ["SELECT count(*) AS n FROM accounts", `${scan} WHERE id = 5`]
      expect(yield* ledger.Read({ texts })).toBe(`[[{"n":${accounts}}],[{"n":100}]]`)
      expect(Children.of()).toEqual([])
      expect(yield* ledger.Read({ texts: ["SELECT text FROM search('hello') ORDER BY rank"] })).toContain(
        "hello world"
      )
      expect(Children.of()).toHaveLength(1)
      const running = yield* Effect.forkChild(Effect.flip(ledger.Read({ texts: [runaway] })))
      yield* Effect.replicateEffect(ledger.Move(), 5)
      yield* cluster.stop("n1")
      expect(specificOf((yield* Fiber.join(running)).reason)._tag).toBe("ShuttingDown")
      expect(Children.of()).toEqual([])
    })
)

it.live(
  "under writes, reports without a gap are each from one current state, and the WAL stays bounded",
  () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* withFiles()
      let [acknowledged, walBytes] = [0, 0]
      const write = Effect.gen(function* () {
        yield* ledger.Write({ text: `REPLACE INTO filler VALUES (${acknowledged % 20}, zeroblob(900000))` })
        yield* ledger.Move()
        acknowledged += 1
      })
      const report = Effect.gen(function* () {
        const least = acknowledged
        const [answer] = yield* Effect.all([ledger.Report(), write], { concurrency: 2 })
        expect(answer).toEqual({ money, counted: answer.recorded, recorded: answer.counted })
        expect(answer.counted).toBeGreaterThanOrEqual(least)
        walBytes = Math.max(
          walBytes,
          fs.statSync(NodePath.join(cluster.directoryOf("n1"), "state.0.db-wal")).size
        )
      })
      yield* Effect.replicateEffect(report, 120, { concurrency: 3 })
      expect(walBytes).toBeLessThan(40e6)
    })
)

it.live("a WAL that has grown behind a query is reset before the next one, although the node is idle", () =>
  Effect.gen(function* () {
    const { cluster, ledger } = yield* withFiles()
    const walBytes = Effect.sync(
      () => fs.statSync(NodePath.join(cluster.directoryOf("n1"), "state.0.db-wal")).size
    )
    yield* ledger.Report()
    const running = yield* Effect.forkChild(ledger.Read({ texts: [runaway] }))
    const write = ledger.Write({ text: "INSERT INTO filler (bytes) VALUES (zeroblob(900000))" })
    yield* FileCluster.waitUntil(Effect.andThen(write, walBytes), (bytes) => bytes > 80e6)
    yield* Fiber.interrupt(running)
    yield* FileCluster.waitUntil(Effect.andThen(ledger.Report(), walBytes), (bytes) => bytes < 70e6)
  })
)

it.live("while the child is busy, a medium query does not wait, and allow runs again", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles()
    const running = yield* Effect.forkChild(ledger.Read({ texts: [runaway] }))
    const child = yield* awaitChild()
    const ofAnn = yield* Effect.forkChild(
      Effect.provideService(ledger.Report(), Caller.Current, { kind: "web", id: "ann" })
    )
    expect(yield* ledger.Read({ texts: [`${scan} WHERE id <= 9000`] })).toContain("900000")
    yield* ledger.Write({ text: "INSERT INTO banned VALUES ('ann')" })
    yield* Fiber.interrupt(running)
    expect(specificOf((yield* Effect.flip(Fiber.join(ofAnn))).reason)._tag).toBe("AccessDenied")
    yield* FileCluster.waitUntil(
      Effect.sync(() => Children.isRunning(child)),
      (isRunning) => !isRunning
    )
  })
)

it.live("a child that was killed is replaced, and without one a query runs under maxQueryRows", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles()
    yield* ledger.Report()
    const first = yield* awaitChild()
    process.kill(first, "SIGKILL")
    expect((yield* ledger.Report()).money).toBe(money)

    const spawn = vi.spyOn(process.getBuiltinModule("node:child_process"), "spawn").mockImplementation(() => {
      throw new Error("too many processes")
    })
    onTestFinished(() => spawn.mockRestore())
    process.kill(yield* awaitChild(first), "SIGKILL")
    expect(yield* messageOf(ledger.Report())).toContain("cannot start its child process")
    expect(yield* ledger.Read({ texts: [`${scan} WHERE id <= 9000`] })).toContain("900000")
  })
)

it.live(
  "a running child reads the file that a snapshot has installed, and the columns after a migration",
  () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* withFiles()
      const leader = yield* cluster.leader
      const Ledger = makeLedger()
      const services = yield* cluster.start("n2", Ledger)
      const learner = Context.get(services, Ledger)
      yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "n2" })
      yield* FileCluster.waitUntil(
        Context.get(services, RaftNode.RaftNode).status,
        ({ health }) => health.state === "Healthy"
      )
      const texts = ["SELECT * FROM accounts ORDER BY sum, id LIMIT 1"]
      expect(yield* learner.Read({ texts })).toBe('[[{"id":1,"town":"town 1","sum":100,"moves":0}]]')
      const child = yield* awaitChild()

      cluster.deaf.add("n2")
      const listFiles = Effect.sync(() => fs.readdirSync(cluster.directoryOf("n2")))
      const { commitIndex } = yield* leader.status
      yield* FileCluster.waitUntil(
        Effect.andThen(ledger.Move(), leader.log),
        ({ baseIndex }) => baseIndex > commitIndex + 1
      )
      cluster.deaf.delete("n2")
      yield* FileCluster.waitUntil(listFiles, (names) => !names.includes("state.0.db"))
      const { counted } = yield* learner.Report()
      expect(yield* ledger.Read({ texts: ["SELECT moves FROM total"] })).toBe(`[[{"moves":${counted}}]]`)

      const Next = makeLedger("1 minute", ["ALTER TABLE accounts DROP COLUMN town"])
      yield* Context.get(yield* cluster.start("n1", Next), Next).Move()
      expect(yield* learner.Read({ texts })).toBe(`[[{"id":1,"sum":${99 - counted},"moves":${counted + 1}}]]`)
      expect(Children.isRunning(child)).toBe(true)
    })
)

it.live("even without maxQueryRows, endless queries that find the child busy leave the event loop", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles(makeLedger("2 seconds", [], Infinity))
    const calls = [1, 2, 3].map((digit) => messageOf(ledger.Read({ texts: [`${runaway}${digit}`] })))
    const [first, ...waiting] = yield* Effect.all(calls, { concurrency: 3 })
    expect(first).toMatch(/exceeded queryTimeout|slowQueryCpuShare/)
    // Their waits end at about the time when the child is free again.
    for (const message of waiting)
      expect(message).toMatch(/slowQueryWaitMillis|slowQueryCpuShare|exceeded queryTimeout/)
  })
)

it.live("a burst of cheap searches is answered", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles()
    const search = ledger.Read({ texts: ["SELECT text FROM search('hello')"] })
    const answers = yield* Effect.replicateEffect(search, 300, { concurrency: "unbounded" })
    expect(new Set(answers)).toEqual(new Set(['[[{"text":"hello world"}]]']))
  })
)

it.live("a search that has blocked the event loop does not block it again with a different word", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles()
    const running = yield* Effect.forkChild(ledger.Read({ texts: [runaway] }))
    yield* awaitChild()
    yield* ledger.Search({ word: "hello" })
    const second = yield* Effect.forkChild(ledger.Search({ word: "world" }))
    yield* ledger.Move()
    // Trials take turns, so this one ends after any trial of the second search.
    yield* ledger.Read({ texts: [`${scan} WHERE id <= 6000`] })
    expect(second.pollUnsafe()).toBeUndefined()
    yield* Fiber.interrupt(running)
    expect(yield* Fiber.join(second)).toBe(0)
  })
)

it.live("a caller who is banned just before the turn of its slow query is denied", () =>
  Effect.gen(function* () {
    const { ledger } = yield* withFiles()
    yield* ledger.Report()
    const child = yield* awaitChild()
    process.kill(child, "SIGSTOP")
    yield* Effect.forkChild(ledger.Read({ texts: ["SELECT text FROM search('hello')"] }), {
      startImmediately: true
    })
    const ofAnn = yield* Effect.forkChild(
      Effect.provideService(ledger.Report(), Caller.Current, { kind: "web", id: "ann" }),
      { startImmediately: true }
    )
    // Trials take turns, so after this one the report is in the queue.
    yield* ledger.Read({ texts: [`${scan} WHERE id <= 6000`] })
    yield* ledger.Write({ text: "INSERT INTO banned VALUES ('ann')" })
    process.kill(child, "SIGCONT")
    expect(specificOf((yield* Effect.flip(Fiber.join(ofAnn))).reason)._tag).toBe("AccessDenied")
  })
)
