import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Effect, FileSystem } from "effect"
import * as App from "./ArchivedApp.ts"
import * as InProcess from "./InProcess.ts"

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
        [["--at", "2001-03-01 14:30+01:00"], 1, /13:30:00.000Z is before .* nearest time/],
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
