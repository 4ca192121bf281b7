/** The steps of the tutorial "Write a state machine" that start processes. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"
import * as Examples from "./Examples.ts"
import * as InProcess from "./InProcess.ts"

Command.scenario("the seats on one process, on three, and restored from a backup", () =>
  Effect.gen(function* () {
    const files = ["SeatsV0.ts", "Seats.ts", "one.ts", "node.ts", "client.ts"].map((file) => `seats/${file}`)
    const { address, directory, start, untilReady, url } = yield* Examples.install(files)
    const outputOf = Effect.fnUntraced(function* (file: string, ...args: ReadonlyArray<string>) {
      const child = yield* start(file, ...args)
      expect(yield* child.ended).toBe(0)
      return child.stdout()
    })
    expect(yield* outputOf("one.ts")).toContain("a1 is yours")
    expect(yield* outputOf("one.ts")).toContain("a1 is taken")

    const numbers = [1, 2, 3]
    const startAll = Effect.tap(
      Effect.forEach(numbers, (n) => start("node.ts", `${n}`)),
      Effect.forEach(numbers, untilReady)
    )
    const nodes = yield* startAll
    expect(yield* outputOf("client.ts", "a1", "ann")).toContain("a1 is sold to ann")
    const backup = NodePath.join(directory, "seats.backup")
    yield* InProcess.run(["backup", backup, "--endpoint", url(1)])

    for (const node of nodes) node.kill("SIGKILL")
    yield* Effect.forEach(nodes, ({ ended }) => ended)
    NodeFs.rmSync(NodePath.join(directory, "data"), { recursive: true })
    const members = numbers.flatMap((n) => ["--member", `n${n}=${address(n)}`])
    const now = ["--continue-after", `${(yield* Clock.currentTimeMillis) * 1000}`]
    for (const n of numbers) {
      const place = ["--node-id", `n${n}`, "--directory", NodePath.join(directory, `data/n${n}`)]
      yield* InProcess.run(["restore", backup, ...place, ...members, ...now])
    }
    yield* startAll
    expect(yield* outputOf("client.ts", "a1", "bob")).toContain("a1 is taken")
  })
)
