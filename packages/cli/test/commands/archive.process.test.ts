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

const run = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(args), ({ outputLines }) => outputLines.join("\n"))

it.live(
  "the state before a deletion that the log shows is exported and restored, and mistakes are explained",
  () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const root = yield* fs.makeTempDirectoryScoped()
      const url = yield* App.fill(root)
      const file = `${root}/export`
      for (const [flags, expected, text] of [
        [["--at", "2026-03-01T14:30:00"], 2, "has no time zone"],
        [["--at", "2026-02-30T14:30:00Z"], 2, "expected a time"],
        [["--at", "2001-03-01 14:30+01:00"], 1, /13:30:00.000Z is before .* nearest restorable time/],
        [["--at", "latest"], 2, /code of Visits.*--sql-only/],
        [["--at", "latest", "--module", "absent.ts"], 2, "cannot be imported"]
      ] as const) {
        const { code, errorLines } = yield* InProcess.run(["archive", "export", url, file, ...flags])
        expect([code, errorLines.join()]).toEqual([expected, expect.stringMatching(text)])
      }
      expect((yield* fs.readDirectory(root)).toSorted()).toEqual(["archive", "archived"])

      const [, end] = / to (\S+Z), index/.exec(yield* run("archive", "list", url))!
      const [, index] = /^(\d+) .* Orders {2}Clear {2}by operator {2}rows: 2$/m.exec(
        yield* run("archive", "log", url, "--at", end!)
      )!
      const before = ["--at", String(Number(index) - 1)]
      expect(yield* run("archive", "export", url, `${file}.sql`, ...before, "--sql-only")).toContain(
        "left out: Visits"
      )
      yield* run("inspect", `${file}.sql`, "--sqlite", `${file}.db`)
      expect(yield* run("archive", "export", url, file, ...before, "--module", App.modulePath)).toContain(
        "last checked index"
      )

      for (const [backup, visits] of [
        [file, 2],
        [`${file}.sql`, 1]
      ] as const) {
        yield* run(
          "restore",
          backup,
          "--directory",
          `${backup}.n1`,
          "--node-id",
          "n1",
          "--member",
          "n1=127.0.0.1:1"
        )
        const found = yield* Effect.all([
          App.Orders.use((orders) => orders.Count()),
          App.Visits.use((service) => service.Visit({ throws: false }))
        ]).pipe(Effect.provide(App.layer(`${backup}.n1`)))
        expect(found).toMatchObject([2, { total: visits }])
      }
    }).pipe(Effect.provide(NodeFileSystem.layer))
)

it.live("the log shows an operator's statement and a gap in plain words", () =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const root = yield* fs.makeTempDirectoryScoped()
    const url = `file:${root}/archive`
    const store = yield* ObjectStore.open(url)
    const archiveStatement = Effect.gen(function* () {
      const node = yield* RaftNode
      const request = { name: "~SqlWrite", payload: { statements: ["INSERT INTO orders VALUES (NULL)"] } }
      yield* JsonCall.call(node["~machines"], request).pipe(
        Effect.provideService(Caller.Current, { kind: "client", id: "ann", role: "operator" })
      )
      const { commitIndex } = yield* node.status
      const [history] = yield* Effect.repeat(Archive.list(store), {
        until: ([history]) => (history?.ranges.at(-1)?.lastIndex ?? 0) >= commitIndex,
        schedule: Schedule.spaced(20)
      })
      return history!
    })
    const { name } = yield* archiveStatement.pipe(
      Effect.repeat({ until: ({ segments }) => segments >= 3 }),
      Effect.provide(Archive.make({ url }).layer(App.layer(`${root}/n1`)))
    )
    const segments = `${root}/archive/${name}/segments`
    const files = (yield* fs.readDirectory(segments, { recursive: true })).filter((file) =>
      file.endsWith(".segment")
    )
    yield* fs.remove(`${segments}/${files.toSorted()[1]}`)
    yield* fs.writeFileString(`${root}/archive/${name}/continued.marker`, "1")
    expect((yield* InProcess.run(["archive", "list", url])).outputLines.join("\n")).toMatch(
      /^history: .*\n {2}\S+ to .*\n {2}spent: .*\nsearching .*\ngaps in .*\n.*\n {2}gap: index \d+ to/
    )

    const { errorLines, outputLines } = yield* InProcess.run(["archive", "log", url, "--at", "latest"])
    expect(outputLines.join()).toContain("Orders  (sql --write)  by operator ann  rows: 1")
    expect(errorLines).toEqual([
      expect.stringMatching(/^effect-raft: The archive has a gap: the entries \d+ to/)
    ])
  }).pipe(Effect.provide(NodeFileSystem.layer))
)
