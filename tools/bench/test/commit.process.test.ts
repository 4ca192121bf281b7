/** Tests which commit a measurement records, with a real git repository in a temporary directory. */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodeChildProcess from "node:child_process"
import * as Commit from "../src/Commit.ts"
import { publishedFolder, requirePublishable } from "../src/MeasurementFile.ts"

layer(NodeServices.layer)((it) => {
  it.effect("a checkout is marked as dirty after a change to its sources, but not to its docs", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const checkout = yield* fs.makeTempDirectoryScoped()
      const git = (...args: ReadonlyArray<string>) =>
        NodeChildProcess.execFileSync("git", args, { cwd: checkout, encoding: "utf8" })
      expect(yield* Commit.read(checkout)).toBeUndefined()

      git("init", "--quiet")
      const author = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
      git(...author, "commit", "--quiet", "--no-gpg-sign", "--allow-empty", "--message", "first")
      const hash = git("rev-parse", "HEAD").slice(0, 9)
      yield* fs.makeDirectory(`${checkout}/docs`)
      yield* fs.writeFileString(`${checkout}/docs/runs.jsonl`, "")
      yield* fs.writeFileString(`${checkout}/README.md`, "")
      expect(yield* Commit.read(checkout)).toBe(hash)

      yield* fs.writeFileString(`${checkout}/Source.ts`, "")
      expect(yield* Commit.read(checkout)).toBe(`${hash}-dirty`)
    })
  )

  it.effect("only the published measurements need a commit without changes", () =>
    Effect.gen(function* () {
      const published = `${publishedFolder}/compare.jsonl`
      yield* requirePublishable(published, "abc123")
      yield* requirePublishable("runs.jsonl", "abc123-dirty")

      const dirty = yield* Effect.flip(requirePublishable(published, "abc123-dirty"))
      expect(dirty.message).toContain("has uncommitted changes")
      const unknown = yield* Effect.flip(requirePublishable(published, undefined))
      expect(unknown.message).toContain("git can't tell")
    })
  )
})
