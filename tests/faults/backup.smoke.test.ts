/**
 * Tests `effect-raft backup` on a cluster under load, and `effect-raft restore` into a new cluster, which
 * must have every write that was acknowledged before the backup. The nodes are real processes.
 */
import { describe, expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expectAll, writeForever } from "../support/Acknowledged.ts"
import type { Acknowledged } from "../support/Acknowledged.ts"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import type { Running } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

/** Kills the nodes one after another, and waits until each has ended. */
const killAll = (nodes: ReadonlyArray<Running>) =>
  Effect.forEach(nodes, (node) => {
    node.kill("SIGKILL")
    return node.ended
  })

describe("a backup", () => {
  scenario("of a cluster under load is restored as another cluster with every value and revision", () =>
    Effect.gen(function* () {
      // Start a cluster and a writer.
      const specs = yield* Serving.nodeSpecs(3)
      const nodes = yield* Effect.forEach(specs, Serving.serve, { concurrency: 3 })
      const urls = specs.map(({ url }) => url)
      const written: Acknowledged = new Map()
      const writer = yield* Effect.forkChild(writeForever(urls, written))
      yield* until(Effect.sync(() => written.size >= 50))

      // Take the backup while the writes continue.
      const writtenBeforeBackup = new Map(written)
      const file = NodePath.join(yield* temporaryDirectory, "all.backup")
      const backup = yield* InProcess.run(["backup", file, "-e", urls.join(",")])
      expect(backup.code, backup.errorLines.join()).toBe(0)
      expect(backup.outputLines.join("\n")).toMatch(/^as of: index \d+ of term \d+, taken by n\d on /m)
      yield* until(Effect.sync(() => written.size > writtenBeforeBackup.size))
      yield* Fiber.interrupt(writer)

      // All three nodes are lost.
      yield* killAll(nodes)
      for (const { directory } of specs) NodeFs.rmSync(directory, { recursive: true })

      // Restore the backup into three new directories. `--continue-after` is the current time in seconds,
      // from which the new revisions are derived. It must be the same for all members.
      const newSpecs = yield* Serving.nodeSpecs(3)
      const members = newSpecs.flatMap(({ id, peerPort }) => ["--member", `${id}=127.0.0.1:${peerPort}`])
      const nowSeconds = Math.ceil((yield* Clock.currentTimeMillis) / 1000)
      const restored = yield* Effect.forEach(newSpecs, ({ directory, id }) =>
        InProcess.run([
          "restore",
          file,
          "--directory",
          directory,
          "--node-id",
          id,
          ...members,
          "--continue-after",
          `${nowSeconds}`
        ])
      )
      for (const { code, errorLines } of restored) expect(code, errorLines.join()).toBe(0)
      expect(restored[0]!.outputLines.join("\n")).toMatch(
        /^owner: node n1 of cluster effect-raft, group default$/m
      )

      // Each new node has the earlier values, with their revisions.
      yield* Effect.forEach(newSpecs, Serving.serve, { concurrency: 3 })
      yield* Effect.forEach(newSpecs, ({ url }) => expectAll(url, writtenBeforeBackup), { concurrency: 3 })

      // A new write gets a higher revision than the restored ones.
      const newRevision = yield* Http.put(newSpecs[0]!.url, "after", "all that")
      expect(newRevision).toBeGreaterThan(Math.max(...writtenBeforeBackup.values()))
    })
  )
})
