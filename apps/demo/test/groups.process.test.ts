/** The examples of the guide "Several groups". */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"
import * as Http from "./Http.ts"
import * as InProcess from "./InProcess.ts"
import * as Shell from "./Shell.ts"

const install = Shell.open(
  ["Votes", "places", "node", "main", "client", "shared"].map((name) => `groups/${name}.ts`)
)

const outputOf = (endpoint: string, ...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run([...args, "--endpoint", endpoint]), ({ outputLines }) => outputLines.join("\n"))

Command.scenario("one command starts a process for each group and node, and the preferred nodes lead", () =>
  Effect.gen(function* () {
    const { directory, paste, start, untilReady, url } = yield* install
    // Six processes instead of nine, because each start takes seconds of CPU time.
    const votes = NodePath.join(directory, "Votes.ts")
    NodeFs.writeFileSync(votes, NodeFs.readFileSync(votes, "utf8").replace("count: 3", "count: 2"))
    const guide = yield* Shell.page("docs/guides/groups.md")
    yield* paste(guide.next().replace("apps/demo/examples/groups/", ""))
    for (const n of [1, 2]) yield* untilReady(n)
    const client = yield* start("client.ts")
    yield* client.waitForOutput(/\[\{"Help":2,"Respect":1\},\{"Jolene":1\}\]/)

    const status = outputOf(url(1), "status", "--groups")
    yield* Command.until(Effect.map(status, (text) => /0-of-2 +n1[^]*1-of-2 +n2/.test(text)))
    expect(yield* status).toContain("Leaders: n1 leads 1, n2 leads 1, n3 leads 0")
    expect((yield* paste(guide.next())).output).toMatch(/0-of-2[^]*1-of-2[^]*Leaders: /)
    expect((yield* Http.request("GET", `${url(1)}/overview`)).text).toContain(
      `<a href="${url(2)}/">1-of-2</a>`
    )
  })
)

Command.scenario("in a process with all groups, commands name a group by its URL", () =>
  Effect.gen(function* () {
    const { directory, start, untilReady, url } = yield* install
    yield* start("shared.ts")
    yield* untilReady(1)
    const group = `${url(1)}/groups/1-of-3`

    expect(yield* outputOf(url(1), "status", "--groups")).toMatch(
      new RegExp(`${group} +1-of-3 +n1 +1 +Healthy`)
    )
    const plain = yield* InProcess.run(["status", "--endpoint", url(1)])
    expect([plain.code, plain.outputLines, plain.errorLines]).toEqual([
      2,
      [],
      [expect.stringContaining("runs 3 groups. Add --groups")]
    ])
    expect((yield* Http.request("GET", `${url(1)}/`)).text).toContain("3 groups, all healthy")
    expect(yield* outputOf(group, "member", "list")).toContain("n1")
    const backup = NodePath.join(directory, "votes.backup")
    yield* outputOf(group, "backup", backup)
    expect(NodeFs.readFileSync(backup, "latin1")).toContain("1-of-3")

    for (const path of ["/backup", "/groups/3-of-3/status"]) {
      const { status, text } = yield* Http.request("GET", url(1) + path)
      expect([status, text]).toEqual([404, expect.stringContaining("runs several groups")])
    }
  })
)
