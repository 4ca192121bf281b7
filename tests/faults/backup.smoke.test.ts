/**
 * `backup` of a cluster under load, and `restore` into another cluster: no write acknowledged before the
 * backup is missing.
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

const endAll = (nodes: ReadonlyArray<Running>) =>
  Effect.forEach(nodes, (node) => {
    node.kill("SIGKILL")
    return node.ended
  })

describe("a backup", () => {
  scenario("of a cluster under load is restored as another cluster with every value and revision", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const nodes = yield* Effect.forEach(places, Serving.serve, { concurrency: 3 })
      const urls = places.map(({ url }) => url)
      const written: Acknowledged = new Map()
      const writer = yield* Effect.forkChild(writeForever(urls, written))
      yield* until(Effect.sync(() => written.size >= 50))
      const before = new Map(written)
      const file = NodePath.join(yield* temporaryDirectory, "all.backup")
      const backup = yield* InProcess.run(["backup", file, "-e", urls.join(",")])
      expect(backup.code, backup.errorLines.join()).toBe(0)
      expect(backup.outputLines.join("\n")).toMatch(/^as of: index \d+ of term \d+, taken by n\d on /m)
      yield* until(Effect.sync(() => written.size > before.size))
      yield* Fiber.interrupt(writer)

      // All three nodes are lost.
      yield* endAll(nodes)
      for (const { directory } of places) NodeFs.rmSync(directory, { recursive: true })

      const others = yield* Serving.nodeSpecs(3)
      const members = others.flatMap(({ id, peerPort }) => ["--member", `${id}=127.0.0.1:${peerPort}`])
      const now = yield* Clock.currentTimeMillis
      const restored = yield* Effect.forEach(others, ({ directory, id }) =>
        InProcess.run([
          "restore",
          file,
          "--directory",
          directory,
          "--node-id",
          id,
          ...members,
          "--continue-after",
          `${Math.ceil(now / 1000)}`
        ])
      )
      for (const { code, errorLines } of restored) expect(code, errorLines.join()).toBe(0)
      expect(restored[0]!.outputLines.join("\n")).toMatch(
        /^owner: node n1 of cluster effect-raft, group default$/m
      )
      yield* Effect.forEach(others, Serving.serve, {
        concurrency: 3
      })
      yield* Effect.forEach(others, ({ url }) => expectAll(url, before), { concurrency: 3 })

      expect(yield* Http.put(others[0]!.url, "after", "all that")).toBeGreaterThan(
        Math.max(...before.values())
      )
    })
  )
})
