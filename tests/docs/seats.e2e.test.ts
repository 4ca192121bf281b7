/**
 * Follows the steps of the tutorial "Write a state machine" that start processes, in the reader's order. They
 * run the programs of examples/seats and the tutorial's shell blocks, in a temporary directory (see
 * Shell.ts).
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

Command.scenario("the tutorial's programs hold a seat, and keep it through a restart and a restore", () =>
  Effect.gen(function* () {
    const files = ["SeatsV0.ts", "Seats.ts", "memory.ts", "tcp.ts", "one.ts", "node.ts", "client.ts"].map(
      (file) => `examples/seats/${file}`
    )
    const { directory, paste, start, untilReady } = yield* Shell.open(files)
    /** Runs a program, which must succeed, to its end, and returns what it has printed. */
    const outputOf = Effect.fnUntraced(function* (file: string, ...args: ReadonlyArray<string>) {
      const child = yield* start(file, ...args)
      expect(yield* child.ended).toBe(0)
      return child.stdout()
    })

    // Three nodes in one process, with the in-memory transport and over TCP.
    for (const file of ["memory.ts", "tcp.ts"])
      expect(yield* outputOf(file)).toContain("n2 says that ann holds a1")

    // One node that keeps its data in files, so that the second run finds the seat taken. The default HTTP
    // port of `layerDev` may be in use on this host, so let the system choose one.
    const singleNodeFile = NodePath.join(directory, "one.ts")
    const source = NodeFs.readFileSync(singleNodeFile, "utf8")
    NodeFs.writeFileSync(
      singleNodeFile,
      source.replace("layerDev(SeatsV0", 'layerDev(SeatsV0, { http: "127.0.0.1:0" }')
    )
    expect(yield* outputOf("one.ts")).toContain("a1 is yours")
    expect(yield* outputOf("one.ts")).toContain("a1 is taken")

    // Three processes, and a remote client that buys a seat.
    const nodeNumbers = [1, 2, 3]
    const startAll = Effect.gen(function* () {
      const started = yield* Effect.forEach(nodeNumbers, (number) => start("node.ts", `${number}`))
      yield* Effect.forEach(nodeNumbers, untilReady)
      return started
    })
    const nodes = yield* startAll
    expect(yield* outputOf("client.ts", "a1", "ann")).toContain("a1 is sold to ann")

    // The first shell block prints the status, and writes a backup.
    const tutorial = yield* Shell.page("docs/tutorials/write-a-state-machine.md")
    expect((yield* paste(tutorial.next())).output).toMatch(/n1 +voter[^]*seats\.backup/)

    // All data is lost. The second block restores it from the backup, in which the seat is sold.
    yield* Shell.kill(nodes)
    NodeFs.renameSync(NodePath.join(directory, "data"), NodePath.join(directory, "data-old"))
    yield* paste(tutorial.next())
    yield* startAll
    expect(yield* outputOf("client.ts", "a1", "bob")).toContain("a1 is taken")
  })
)
