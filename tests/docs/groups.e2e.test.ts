/** The examples of the guide "Several groups". */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

const install = Shell.open(
  ["Votes", "places", "node", "main", "client"].map((name) => `examples/groups/${name}.ts`)
)

const outputOf = (endpoint: string, ...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run([...args, "--endpoint", endpoint]), ({ outputLines }) => outputLines.join("\n"))

Command.scenario("one command starts a process for each group and node, and the preferred nodes lead", () =>
  Effect.gen(function* () {
    const { directory, paste, start, untilReady, url } = yield* install
    // Six processes instead of nine, because each start takes seconds of CPU time.
    const votes = NodePath.join(directory, "Votes.ts")
    NodeFs.writeFileSync(votes, NodeFs.readFileSync(votes, "utf8").replace("count: 3", "count: 2"))
    const guide = yield* Shell.page("docs/guides/machines/sharding.md")
    yield* paste(guide.next().replace("examples/groups/", ""))
    for (const n of [1, 2]) yield* untilReady(n)
    const client = yield* start("client.ts")
    yield* client.waitForOutput(/\[\{"Help":2,"Respect":1\},\{"Jolene":1\}\]/)

    for (const [n, leader] of [
      [1, "n1"],
      [2, "n2"]
    ] as const)
      yield* Command.until(
        Effect.map(outputOf(url(n), "member", "list"), (text) => new RegExp(`${leader} .*leader`).test(text))
      )
    expect((yield* paste(guide.next())).output).toMatch(/n1[^]*n2[^]*n3/)
  })
)
