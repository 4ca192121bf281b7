/** The steps of the tutorial "Write a state machine" that start processes. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

Command.scenario("the seats as layers, on one process, on three, and restored from a backup", () =>
  Effect.gen(function* () {
    const files = ["SeatsV0.ts", "Seats.ts", "memory.ts", "tcp.ts", "one.ts", "node.ts", "client.ts"].map(
      (file) => `examples/seats/${file}`
    )
    const { directory, paste, start, untilReady } = yield* Shell.open(files)
    const outputOf = Effect.fnUntraced(function* (file: string, ...args: ReadonlyArray<string>) {
      const child = yield* start(file, ...args)
      expect(yield* child.ended).toBe(0)
      return child.stdout()
    })
    for (const file of ["memory.ts", "tcp.ts"])
      expect(yield* outputOf(file)).toContain("n2 says that ann holds a1")

    // The default port of `layerDev` may be in use on this machine.
    const one = NodePath.join(directory, "one.ts")
    const source = NodeFs.readFileSync(one, "utf8")
    NodeFs.writeFileSync(one, source.replace("layerDev(SeatsV0", '$&, { http: "127.0.0.1:0" }'))
    expect(yield* outputOf("one.ts")).toContain("a1 is yours")
    expect(yield* outputOf("one.ts")).toContain("a1 is taken")

    const numbers = [1, 2, 3]
    const startAll = Effect.tap(
      Effect.forEach(numbers, (n) => start("node.ts", `${n}`)),
      Effect.forEach(numbers, untilReady)
    )
    const nodes = yield* startAll
    expect(yield* outputOf("client.ts", "a1", "ann")).toContain("a1 is sold to ann")
    const tutorial = yield* Shell.page("docs/tutorials/write-a-state-machine.md")
    expect((yield* paste(tutorial.next())).output).toMatch(/n1 +voter[^]*seats\.backup/)

    yield* Shell.kill(nodes)
    NodeFs.rmSync(NodePath.join(directory, "data"), { recursive: true })
    yield* paste(tutorial.next())
    yield* startAll
    expect(yield* outputOf("client.ts", "a1", "bob")).toContain("a1 is taken")
  })
)
