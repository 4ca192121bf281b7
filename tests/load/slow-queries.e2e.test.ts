/**
 * Tests SQL queries with _slow statements_: those that visit more than 5,000 rows, or that read a full-text
 * index (see docs/decisions/slow-sql.md). The nodes run in this process, on the real clock. Their state
 * machine is `support/fixtures/Ledger.ts`, which describes each method. It has 30,000 accounts, and its
 * `maxQueryRows` lets a query visit 12,000 rows on the event loop.
 *
 * If the database is in files, a real child process computes the slow statements, for one query at a time. A
 * query that finds the child process busy waits in a queue. Meanwhile it may get a _trial_: an attempt to
 * answer it on the event loop after all, under `maxQueryRows` and a short time limit. Trials run one at a
 * time, in order.
 *
 * A database without files has no child process. It computes slow statements on the event loop, but must
 * accept and refuse the same queries.
 */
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
import {
  accountCount,
  makeLedger,
  makeRunawayStatement,
  runawayStatement
} from "../support/fixtures/Ledger.ts"
import { specificOf } from "@effect-raft/core/RaftError"

/** The sum of all balances, which no command changes. Each account begins with 100. */
const money = 100 * accountCount

/** A slow statement, which adds up all balances. The column with the balance is called `sum`. */
const scan = "SELECT sum(sum) AS n FROM accounts"

/** A statement that is slow, but stays within `maxQueryRows`, so a trial can answer it. */
const mediumScan = `${scan} WHERE id <= 9000`

/** The result of `mediumScan`: 9,000 accounts with 100 each. */
const mediumSum = 9000 * 100

/** Starts a cluster of one node, n1, whose database is in files, and waits until it answers queries. */
const startWithFiles = Effect.fnUntraced(function* (Ledger: ReturnType<typeof makeLedger> = makeLedger()) {
  const cluster = yield* FileCluster.make(["n1"], { snapshotEveryEntries: 50, snapshotTrailingEntries: 0 })
  const ledger = Context.get(yield* cluster.start("n1", Ledger), Ledger)
  yield* ledger.Read({ texts: [] })
  return { cluster, ledger }
})

/** Starts a single node whose database is in memory. */
const startWithoutFiles = (Ledger = makeLedger()) =>
  Effect.map(Layer.build(Ledger.layerMemory), (context) => ({ ledger: Context.get(context, Ledger) }))

/** Runs a call that must fail, and returns the message of its error. */
const errorMessageOf = <A, E extends Error>(call: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(call), ({ message }) => message)

type LedgerClient = Effect.Success<ReturnType<typeof startWithFiles>>["ledger"]

/** Runs the statements in one query, which must fail, and returns the message of its error. */
const errorOfRead = (ledger: LedgerClient, texts: ReadonlyArray<string>) =>
  errorMessageOf(ledger.Read({ texts }))

/** Waits until this process has a child process for SQL, other than the given one, and returns its pid. */
const awaitChild = (otherThan?: number) =>
  Effect.map(
    FileCluster.waitUntil(
      Effect.sync(() => Children.listPids().find((pid) => pid !== otherThan)),
      (pid) => pid !== undefined
    ),
    (pid) => pid!
  )

/** Starts a query that would take hours. It keeps the child process busy until its fiber is interrupted. */
const occupyChild = (ledger: LedgerClient) => Effect.forkChild(ledger.Read({ texts: [runawayStatement] }))

/**
 * While the child process is busy, waits until the trials of all earlier queries are over. It runs a query
 * that only a trial can answer, and that trial comes after theirs.
 */
const awaitEarlierTrials = (ledger: LedgerClient) => ledger.Read({ texts: [`${scan} WHERE id <= 6000`] })

/**
 * Runs the slow query `Report` for the user Ann. Its `allow` rule denies her once she is in the table
 * `banned`.
 */
const reportForAnn = (ledger: LedgerClient) =>
  Effect.provideService(ledger.Report(), Caller.Current, { kind: "web", id: "ann" })

/** The size of SQLite's write-ahead log (WAL) in a node's directory. */
const walBytesIn = (directory: string) => fs.statSync(NodePath.join(directory, "state.0.db-wal")).size

describe.each([
  {
    where: "with files",
    start: (Ledger = makeLedger()) =>
      Effect.orDie(Effect.map(startWithFiles(Ledger), ({ ledger }) => ({ ledger })))
  },
  { where: "without files", start: startWithoutFiles }
])("$where", ({ start }) => {
  it.live("a query with slow statements is answered, although it visits more than maxQueryRows", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // `Report` adds up all balances, and counts the `Move` commands in two ways. There has been none.
      expect(yield* ledger.Report()).toEqual({ money, counted: 0, recorded: 0 })
    }).pipe(Caller.asServer)
  )

  it.live(
    "a handler that catches the exception which abandons it at a slow statement still gets its rows",
    () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        // `Catching` adds up all balances inside a `try`, and returns -1 from its `catch`.
        expect(yield* ledger.Catching()).toBe(money)
      }).pipe(Caller.asServer)
  )

  it.live("a slow statement with a huge result is answered if the handler needs only its first row", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // `FirstId` calls `sql.get` on a join of all accounts with all accounts.
      expect(yield* ledger.FirstId({ above: 20_000 })).toBe(20_001)
    }).pipe(Caller.asServer)
  )

  it.live("blobs and integers keep their types and values on their way through a slow statement", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // `Values` binds an empty blob and these integers to a scan. The large one does not fit a `number`.
      const largeInteger = 2n ** 62n
      expect(yield* ledger.Values({ smallInteger: 5, largeInteger })).toEqual({
        money,
        typeOfEmptyBlob: "blob",
        typeOfSmallInteger: "integer",
        largeInteger
      })
    }).pipe(Caller.asServer)
  )

  it.live("a handler that changes a blob from a slow statement gets the original in its next run", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // Two runs of `IncrementBlob` each add 1 to the blob in place. If they shared it, it would end as 7 +
      // 2.
      expect(yield* ledger.IncrementBlob({ byte: 7 })).toEqual({ byte: 7 + 1, money })
    }).pipe(Caller.asServer)
  )

  it.live("a slow statement sees the same current time as a cheap one in the same query", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      const texts = [
        "SELECT unixepoch('subsec') AS now",
        "SELECT unixepoch('subsec') + 0 * sum(sum) AS now FROM accounts"
      ]
      const [cheap, slow] = JSON.parse(yield* ledger.Read({ texts })) as Array<unknown>
      expect(slow).toEqual(cheap)
    }).pipe(Caller.asServer)
  )

  it.live("two slow statements that differ only in a Buffer each get their own rows", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // `HexOfEach` binds each byte as a Buffer to a scan that selects `hex(?)`. Neither byte is valid UTF-8,
      // so a library that compared the Buffers as text would take them to be equal.
      expect(yield* ledger.HexOfEach({ bytes: [0xfe, 0xff] })).toEqual(["FE", "FF"])
    }).pipe(Caller.asServer)
  )

  describe("a query that must stay on the event loop fails at maxQueryRows, and the error says why", () => {
    it.live("it has nine slow statements, where eight are allowed", () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        const nineScans = Array.from({ length: 9 }, (_, threshold) => `${scan} WHERE sum > ${threshold}`)
        const eightScans = nineScans.slice(1)
        expect(yield* ledger.Read({ texts: eightScans })).toContain(`${money}`)
        expect(yield* errorOfRead(ledger, nineScans)).toMatch(
          /query Read exceeded maxQueryRows.*more than 8 slow/
        )
      }).pipe(Caller.asServer)
    )

    it.live("it calls a function of the state machine, which a child process does not have", () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        const scanWithFunction = "SELECT sum(twice(sum)) FROM accounts"
        expect(yield* errorOfRead(ledger, [scanWithFunction])).toContain("the machine's functions")
      }).pipe(Caller.asServer)
    )

    it.live("it has many statements that are not slow, but together visit too many rows", () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        const cheapScans = Array<string>(2000).fill(`${scan} WHERE id < 4000`)
        expect(yield* errorOfRead(ledger, [scan, ...cheapScans])).toContain("at most 5000 rows")
      }).pipe(Caller.asServer)
    )

    it.live("its handler binds another value in each run, so the rows computed for it never fit", () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        // `Changing` binds a counter of its runs. The error names the usual cause, which is a clock.
        expect(yield* errorMessageOf(ledger.Changing())).toContain("'now' instead of Date.now()")
      }).pipe(Caller.asServer)
    )

    it.live("it is a live query", () =>
      Effect.gen(function* () {
        const { ledger } = yield* start()
        expect(yield* errorMessageOf(Stream.runHead(ledger.Report.changes()))).toContain("a live query")
      }).pipe(Caller.asServer)
    )
  })

  it.live("a slow statement has the same rules and limits as a cheap one", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start()
      // The scan at the beginning makes the whole query a slow one.
      const errorAfterScan = (text: string) => errorOfRead(ledger, [scan, text])

      // It may not write or open files.
      const file = NodePath.join(yield* temporaryDirectory, "copy.db")
      expect(yield* errorAfterScan(`VACUUM INTO '${file}'`)).toContain("VACUUM")
      expect(yield* errorAfterScan(`ATTACH '${file}' AS other`)).toContain("ATTACH")
      expect(fs.existsSync(file)).toBe(false)

      // It may not return a huge result, use random numbers, or recurse without an end.
      expect(yield* errorAfterScan("SELECT a.id FROM accounts a, accounts b")).toContain("add a LIMIT")
      expect(yield* errorAfterScan("SELECT sum(sum) + random() FROM accounts")).toContain("only a command")
      const endlessRecursion =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"
      expect(yield* errorAfterScan(endlessRecursion)).toContain("a recursion has more than")
    }).pipe(Caller.asServer)
  )

  it.live("a query that would take hours ends at queryTimeout, and leaves no child process", () =>
    Effect.gen(function* () {
      const { ledger } = yield* start(makeLedger("500 millis"))
      // On a busy host the query gets the second error, which does not blame it. The tests of the package
      // `sqlite` cover the choice between the two.
      expect(yield* errorOfRead(ledger, [runawayStatement])).toMatch(
        /The query Read exceeded queryTimeout, which is 500 ms|too little CPU time to finish within 500 ms/
      )
      expect(Children.listPids()).toEqual([])
      // The node still accepts commands.
      yield* ledger.Move()
    }).pipe(Caller.asServer)
  )
})

it.live("the child process starts only for the first slow statement, and ends when its node stops", () =>
  Effect.gen(function* () {
    const { cluster, ledger } = yield* startWithFiles()

    // Neither a count of a whole table nor a read by the primary key is slow.
    const texts = ["SELECT count(*) AS n FROM accounts", `${scan} WHERE id = 5`]
    expect(yield* ledger.Read({ texts })).toBe(`[[{"n":${accountCount}}],[{"n":100}]]`)
    expect(Children.listPids()).toEqual([])

    // A full-text search always is.
    expect(yield* ledger.Read({ texts: ["SELECT text FROM search('hello') ORDER BY rank"] })).toContain(
      "hello world"
    )
    expect(Children.listPids()).toHaveLength(1)

    // Stop the node during an endless query. The commands give that query time to begin.
    const endlessQuery = yield* Effect.forkChild(Effect.flip(ledger.Read({ texts: [runawayStatement] })))
    yield* Effect.replicateEffect(ledger.Move(), 5)
    yield* cluster.stop("n1")
    expect(specificOf((yield* Fiber.join(endlessQuery)).reason)._tag).toBe("ShuttingDown")
    expect(Children.listPids()).toEqual([])
  }).pipe(Caller.asServer)
)

it.live(
  "overlapping slow queries under writes each read one current state, and do not keep the WAL from being reset",
  () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* startWithFiles()
      let acknowledgedMoves = 0
      let peakWalBytes = 0
      // Each write adds 900 kB to the WAL. It reuses 20 rows, so the database itself stays small.
      const write = Effect.gen(function* () {
        yield* ledger.Write({
          text: `REPLACE INTO filler VALUES (${acknowledgedMoves % 20}, zeroblob(900000))`
        })
        yield* ledger.Move()
        acknowledgedMoves += 1
      })
      const reportDuringWrite = Effect.gen(function* () {
        const movesBefore = acknowledgedMoves
        const [report] = yield* Effect.all([ledger.Report(), write], { concurrency: 2 })
        // Two different statements count the moves. They agree only if they have read the same state.
        expect(report.money).toBe(money)
        expect(report.counted).toBe(report.recorded)
        expect(report.counted).toBeGreaterThanOrEqual(movesBefore)
        peakWalBytes = Math.max(peakWalBytes, walBytesIn(cluster.directoryOf("n1")))
      })

      // SQLite cannot reset the WAL while a query reads, and with three callers the next query is always
      // waiting. Without a reset, 120 writes would make the WAL larger than 100 MB.
      yield* Effect.replicateEffect(reportDuringWrite, 120, { concurrency: 3 })
      expect(peakWalBytes).toBeLessThan(40e6)
    }).pipe(Caller.asServer)
)

it.live(
  "a WAL that has grown during a long query is reset before the next slow query, although the node is idle",
  () =>
    Effect.gen(function* () {
      const { cluster, ledger } = yield* startWithFiles()
      const walBytes = Effect.sync(() => walBytesIn(cluster.directoryOf("n1")))
      // The WAL's file shrinks only at a reset, which truncates it to 32 MiB (`keptWalBytes` in the package
      // `sqlite`). So any drop proves a reset. The two sizes need only be in this order, and above 32 MiB.
      const grownWalBytes = 80e6
      const maxBytesAfterReset = 70e6

      // This starts the child process.
      yield* ledger.Report()

      // The WAL cannot be reset while the endless query reads, so writes make it grow.
      const endlessQuery = yield* occupyChild(ledger)
      const write = ledger.Write({ text: "INSERT INTO filler (bytes) VALUES (zeroblob(900000))" })
      yield* FileCluster.waitUntil(Effect.andThen(write, walBytes), (bytes) => bytes > grownWalBytes)
      yield* Fiber.interrupt(endlessQuery)

      // No write follows, so only the slow queries can make the file shrink.
      yield* FileCluster.waitUntil(
        Effect.andThen(ledger.Report(), walBytes),
        (bytes) => bytes < maxBytesAfterReset
      )
    }).pipe(Caller.asServer)
)

it.live("a medium query is answered while the child process is busy and a large query waits for it", () =>
  Effect.gen(function* () {
    const { ledger } = yield* startWithFiles()
    yield* occupyChild(ledger)
    yield* awaitChild()

    // The report is too large for a trial, and has to wait. The medium query overtakes it.
    yield* Effect.forkChild(reportForAnn(ledger))
    expect(yield* ledger.Read({ texts: [mediumScan] })).toContain(`${mediumSum}`)
  }).pipe(Caller.asServer)
)

it.live(
  "interrupting a query kills its child process, and the next caller, who was banned while waiting, is denied",
  () =>
    Effect.gen(function* () {
      // Phase 1: Ann is still allowed. Her report fails its trial, and waits behind the endless query.
      const { ledger } = yield* startWithFiles()
      const endlessQuery = yield* occupyChild(ledger)
      const child = yield* awaitChild()
      const annsReport = yield* Effect.forkChild(reportForAnn(ledger))
      yield* awaitEarlierTrials(ledger)

      // Phase 2: she is banned before the interruption gives her the turn.
      yield* ledger.Write({ text: "INSERT INTO banned VALUES ('ann')" })
      yield* Fiber.interrupt(endlessQuery)
      expect(specificOf((yield* Effect.flip(Fiber.join(annsReport))).reason)._tag).toBe("AccessDenied")

      // Phase 3: the same interruption has killed the child process.
      yield* FileCluster.waitUntil(
        Effect.sync(() => Children.isRunning(child)),
        (isRunning) => !isRunning
      )
    }).pipe(Caller.asServer)
)

it.live(
  "a killed child process is replaced, and if none can be started, queries run under maxQueryRows",
  () =>
    Effect.gen(function* () {
      const { ledger } = yield* startWithFiles()

      // After a kill, the next slow query gets a new child process.
      yield* ledger.Report()
      const first = yield* awaitChild()
      process.kill(first, "SIGKILL")
      expect((yield* ledger.Report()).money).toBe(money)

      // Kill that one too, and let no other start. A full scan now fails, but a medium one is still answered.
      const spawn = vi
        .spyOn(process.getBuiltinModule("node:child_process"), "spawn")
        .mockImplementation(() => {
          throw new Error("too many processes")
        })
      onTestFinished(() => spawn.mockRestore())
      process.kill(yield* awaitChild(first), "SIGKILL")
      expect(yield* errorMessageOf(ledger.Report())).toContain("cannot start its child process")
      expect(yield* ledger.Read({ texts: [mediumScan] })).toContain(`${mediumSum}`)
    }).pipe(Caller.asServer)
)

it.live(
  "the same child process reads the new database after a snapshot is installed, and the new columns after a migration",
  () =>
    Effect.gen(function* () {
      // The phases build on each other, because one child process must live through all of them.
      const { cluster } = yield* startWithFiles()
      // n1 may add another node only after a restart with `join`.
      const LedgerOfN1 = makeLedger()
      const ledger = Context.get(yield* cluster.start("n1", LedgerOfN1, { join: true }), LedgerOfN1)
      yield* ledger.Read({ texts: [] })
      const leader = yield* cluster.leader

      // Phase 1: the learner n2 joins, and starts a child process. Only n2 runs slow queries here, so there
      // is no other.
      const Ledger = makeLedger()
      const services = yield* cluster.start("n2", Ledger)
      const learner = Context.get(services, Ledger)
      yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "n2" })
      yield* FileCluster.waitUntil(
        Context.get(services, RaftNode.RaftNode).status,
        ({ health }) => health.state === "Healthy"
      )
      // A slow statement that finds the poorest account. That is account 1, from which each `Move` takes
      // money.
      const texts = ["SELECT * FROM accounts ORDER BY sum, id LIMIT 1"]
      expect(yield* learner.Read({ texts })).toBe('[[{"id":1,"town":"town 1","sum":100,"moves":0}]]')
      const child = yield* awaitChild()

      // Phase 2: a snapshot. n2 loses all messages until the leader has compacted entries that it lacks. It
      // then installs a snapshot, which replaces its first database file, state.0.db.
      cluster.deaf.add("n2")
      const listFiles = Effect.sync(() => fs.readdirSync(cluster.directoryOf("n2")))
      const { commitIndex } = yield* leader.status
      yield* FileCluster.waitUntil(
        Effect.andThen(ledger.Move(), leader.log),
        ({ baseIndex }) => baseIndex > commitIndex + 1
      )
      cluster.deaf.delete("n2")
      yield* FileCluster.waitUntil(listFiles, (names) => !names.includes("state.0.db"))

      // The child process reads the new file: it counts as many moves as the leader has.
      const { counted } = yield* learner.Report()
      expect(yield* ledger.Read({ texts: ["SELECT moves FROM total"] })).toBe(`[[{"moves":${counted}}]]`)

      // Phase 3: a migration. The leader restarts with one that drops `town`, and makes one more move.
      const NextLedger = makeLedger("1 minute", ["ALTER TABLE accounts DROP COLUMN town"])
      const upgraded = Context.get(yield* cluster.start("n1", NextLedger), NextLedger)
      yield* upgraded.Move()
      const moves = counted + 1
      expect(yield* learner.Read({ texts })).toBe(`[[{"id":1,"sum":${100 - moves},"moves":${moves}}]]`)

      // The child process is still that of phase 1.
      expect(Children.isRunning(child)).toBe(true)
    }).pipe(Caller.asServer)
)

it.live(
  "even without maxQueryRows, endless queries that find the child process busy fail, and do not block the node",
  () =>
    Effect.gen(function* () {
      // The second and third query get trials on the event loop, which only their time limit can end.
      const maxQueryRows = Infinity
      const { ledger } = yield* startWithFiles(makeLedger("2 seconds", [], maxQueryRows))
      // The totals only make the statements differ, because one whose trial has failed gets no other.
      const calls = [71, 72, 73].map((total) => errorOfRead(ledger, [makeRunawayStatement({ total })]))
      const [first, ...waiting] = yield* Effect.all(calls, { concurrency: 3 })
      expect(first).toMatch(/exceeded queryTimeout|slowQueryCpuShare/)
      // The others may wait only until about the time when the child process is free again. So each of them
      // fails either in the queue or in its turn.
      for (const message of waiting)
        expect(message).toMatch(/slowQueryWaitMillis|slowQueryCpuShare|exceeded queryTimeout/)
    }).pipe(Caller.asServer)
)

it.live("300 concurrent full-text searches are all answered", () =>
  Effect.gen(function* () {
    const { ledger } = yield* startWithFiles()
    const search = ledger.Read({ texts: ["SELECT text FROM search('hello')"] })
    const answers = yield* Effect.replicateEffect(search, 300, { concurrency: "unbounded" })
    expect(new Set(answers)).toEqual(new Set(['[[{"text":"hello world"}]]']))
  }).pipe(Caller.asServer)
)

it.live("a search whose trial has blocked the event loop gets no further trial with a different word", () =>
  Effect.gen(function* () {
    const { ledger } = yield* startWithFiles()
    const endlessQuery = yield* occupyChild(ledger)
    yield* awaitChild()

    // `Search` imitates a large full-text index: it joins the word's matches with millions of pairs of
    // accounts, under a condition that no pair meets. So its answer is the same for any word.
    const answerOfAnySearch = { accountPairs: 0 }

    // The first search is answered by a trial, which cannot be interrupted and far exceeds its time limit.
    yield* ledger.Search({ word: "hello" })

    // A trial would have answered the second search by now. Instead it waits for the child process.
    const second = yield* Effect.forkChild(ledger.Search({ word: "world" }))
    yield* ledger.Move()
    yield* awaitEarlierTrials(ledger)
    expect(second.pollUnsafe()).toBeUndefined()

    yield* Fiber.interrupt(endlessQuery)
    expect(yield* Fiber.join(second)).toEqual(answerOfAnySearch)
  }).pipe(Caller.asServer)
)

it.live("a caller who is banned just before the turn of its slow query is denied", () =>
  Effect.gen(function* () {
    const { ledger } = yield* startWithFiles()
    yield* ledger.Report()
    const child = yield* awaitChild()

    // Freeze the child process, and give it a short search, which therefore cannot finish yet.
    process.kill(child, "SIGSTOP")
    yield* Effect.forkChild(ledger.Read({ texts: ["SELECT text FROM search('hello')"] }), {
      startImmediately: true
    })

    // Ann's report fails its trial, and is next in the queue.
    const annsReport = yield* Effect.forkChild(reportForAnn(ledger), { startImmediately: true })
    yield* awaitEarlierTrials(ledger)

    // Her turn comes right after the ban.
    yield* ledger.Write({ text: "INSERT INTO banned VALUES ('ann')" })
    process.kill(child, "SIGCONT")
    expect(specificOf((yield* Effect.flip(Fiber.join(annsReport))).reason)._tag).toBe("AccessDenied")
  }).pipe(Caller.asServer)
)
