/**
 * `effect-raft archive list`, `log` and `export`. An _archive_ is the bucket or directory to which a cluster
 * uploads its backups and its log. It holds a _history_ for each cluster, in which the log is divided into
 * files called _segments_.
 *
 * The archives here are real directories, written by a node of the application in ArchivedApp.ts. That has an
 * SQL machine, `Orders`, and an in-memory state machine, `Visits`. The CLI runs in the test's process.
 */
import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as JsonCall from "@effect-raft/core/internal/service/http/JsonCall"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Effect, FileSystem, Schedule } from "effect"
import * as App from "../../../../tests/support/fixtures/ArchivedApp.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"

/** Runs the CLI, and returns its standard output. The test fails if the exit code is not 0. */
const run = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(args), ({ outputLines }) => outputLines.join("\n"))

/**
 * Restores a backup as a new cluster of one node, and starts the application on it. Returns how many orders
 * it has, and the total of the visits after one more.
 */
const restoreAndVisit = Effect.fnUntraced(function* (backup: string) {
  const directory = `${backup}.n1`
  yield* run("restore", backup, "--directory", directory, "--node-id", "n1", "--member", "n1=127.0.0.1:1")
  return yield* Effect.all({
    orders: App.Orders.use((orders) => orders.Count()),
    visits: App.Visits.use((visits) => visits.Visit({ throws: false }))
  }).pipe(Effect.provide(App.layer(directory)))
})

it.live("export explains an invalid time or missing code of a state machine, and writes no file", () =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const root = yield* fs.makeTempDirectoryScoped()
    const url = yield* App.createArchive(root)
    const cases = [
      { flags: ["--at", "2026-03-01T14:30:00"], exitCode: 2, message: "has no time zone" },
      // February has no 30th day.
      { flags: ["--at", "2026-02-30T14:30:00Z"], exitCode: 2, message: "expected a time" },
      {
        flags: ["--at", "2001-03-01 14:30+01:00"],
        exitCode: 1,
        message: /13:30:00.000Z is before .* nearest restorable time/
      },
      // To replay the commands of an in-memory state machine, the CLI needs its code from --module.
      { flags: ["--at", "latest"], exitCode: 2, message: /code of Visits.*--sql-only/ },
      { flags: ["--at", "latest", "--module", "absent.ts"], exitCode: 2, message: "cannot be imported" }
    ]
    for (const { exitCode, flags, message } of cases) {
      const { code, errorLines } = yield* InProcess.run([
        "archive",
        "export",
        url,
        `${root}/export`,
        ...flags
      ])
      expect([code, errorLines.join()]).toEqual([exitCode, expect.stringMatching(message)])
    }
    // Only the two directories that `App.createArchive` has created are there.
    expect((yield* fs.readDirectory(root)).toSorted()).toEqual(["archive", "archived"])
  }).pipe(Effect.provide(NodeFileSystem.layer))
)

it.live("an operator can find a deletion in the log, export the state before it, and restore that", () =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const root = yield* fs.makeTempDirectoryScoped()
    // In this archive, two orders and one visit are followed by `Clear`, which deletes the orders.
    const url = yield* App.createArchive(root)

    // Find the time at which the archive ends, and in the log around that time the index of `Clear`.
    const list = yield* run("archive", "list", url)
    const endTime = / to (\S+Z), index/.exec(list)![1]!
    const log = yield* run("archive", "log", url, "--at", endTime)
    const clearIndex = Number(/^(\d+) .* Orders {2}Clear {2}by operator {2}rows: 2$/m.exec(log)![1])
    const beforeClear = ["--at", String(clearIndex - 1)]

    // Export only the SQL machine. `inspect` can extract the database from the result.
    const sqlBackup = `${root}/export.sql`
    const sqlReport = yield* run("archive", "export", url, sqlBackup, ...beforeClear, "--sql-only")
    expect(sqlReport).toContain("left out: Visits")
    yield* run("inspect", sqlBackup, "--sqlite", `${root}/export.db`)

    // Export both state machines.
    const fullBackup = `${root}/export`
    const fullReport = yield* run(
      "archive",
      "export",
      url,
      fullBackup,
      ...beforeClear,
      "--module",
      App.modulePath
    )
    expect(fullReport).toContain("last checked index")

    // Both backups have the orders, but only the full one has the earlier visit.
    expect(yield* restoreAndVisit(fullBackup)).toMatchObject({ orders: 2, visits: { total: 2 } })
    expect(yield* restoreAndVisit(sqlBackup)).toMatchObject({ orders: 2, visits: { total: 1 } })
  }).pipe(Effect.provide(NodeFileSystem.layer))
)

it.live(
  "list and log report a missing segment as a gap, and log names the operator who ran a statement",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const root = yield* fs.makeTempDirectoryScoped()
      const url = `file:${root}/archive`
      const objectStore = yield* ObjectStore.open(url)

      /** Runs a statement as the operator "ann", waits until it is archived, and returns the history. */
      const archiveStatement = Effect.gen(function* () {
        const node = yield* RaftNode
        // This is the request that `effect-raft sql --write` sends.
        const request = { name: "~SqlWrite", payload: { statements: ["INSERT INTO orders VALUES (NULL)"] } }
        yield* JsonCall.call(node["~machines"], request).pipe(
          Effect.provideService(Caller.Current, { kind: "client", id: "ann", role: "operator" })
        )
        const { commitIndex } = yield* node.status
        const [history] = yield* Effect.repeat(Archive.list(objectStore), {
          until: ([history]) => (history?.ranges.at(-1)?.lastIndex ?? 0) >= commitIndex,
          schedule: Schedule.spaced(20)
        })
        return history!
      })

      // Archive at least three segments, and delete the second one.
      const { name } = yield* archiveStatement.pipe(
        Effect.repeat({ until: ({ segments }) => segments >= 3 }),
        Effect.provide(Archive.make({ url }).layer(App.layer(`${root}/n1`)))
      )
      const segments = `${root}/archive/${name}/segments`
      const files = (yield* fs.readDirectory(segments, { recursive: true })).filter((file) =>
        file.endsWith(".segment")
      )
      yield* fs.remove(`${segments}/${files.toSorted()[1]}`)
      // The marker says that a cluster was restored from this history, which `list` shows as "spent".
      yield* fs.writeFileString(`${root}/archive/${name}/continued.marker`, "1")

      // `list` prints a summary of the history first, and then searches it for gaps.
      expect(yield* run("archive", "list", url)).toMatch(
        /^history: .*\n {2}\S+ to .*\n {2}spent: .*\nsearching .*\ngaps in .*\n.*\n {2}gap: index \d+ to/
      )

      const { errorLines, outputLines } = yield* InProcess.run(["archive", "log", url, "--at", "latest"])
      expect(outputLines.join()).toContain("Orders  (sql --write)  by operator ann  rows: 1")
      expect(errorLines).toEqual([
        expect.stringMatching(/^effect-raft: The archive has a gap: the entries \d+ to/)
      ])
    }).pipe(Effect.provide(NodeFileSystem.layer))
)
