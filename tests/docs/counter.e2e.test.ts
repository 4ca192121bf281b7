/** The README's counter on three processes, operated with the `effect-raft` command through a follower. */
import { fetchStatus } from "@effect-raft/node/unstable"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { Counter } from "../../docs/snippets/Counter.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

const install = Effect.map(
  Shell.open(["docs/snippets/readme-node.ts", "docs/snippets/Counter.ts"]),
  (example) => ({
    ...example,
    start: (n: number) => example.start("readme-node.ts", `${n}`),
    increment: (by: number) =>
      Effect.provide(
        Counter.use((counter) => counter.Increment({ by })),
        NodeRaft.layerClient(Counter, {
          endpoints: [201, 202, 203].map(example.address),
          timeout: "60 seconds"
        })
      )
  })
)

const bootstrapMembers = [1, 2, 3]

Command.scenario("call, status, member add, transfer, backup and restore work on the counter", () =>
  Effect.gen(function* () {
    const { address, directory, increment, paste, start, untilReady, url } = yield* install
    NodeFs.symlinkSync("readme-node.ts", NodePath.join(directory, "node.ts"))
    const nodes = yield* Effect.forEach(bootstrapMembers, start)
    yield* Effect.forEach(bootstrapMembers, untilReady)
    const readme = yield* Shell.page("packages/node/README.md")
    expect((yield* paste(readme.next())).output).toBe("2\n2\n")
    expect(yield* increment(3)).toBe(5)

    const admin = yield* Admin.make({ endpoints: bootstrapMembers.map(url) })
    const { leader, machines } = yield* admin.status
    expect(machines.map(({ name }) => name)).toEqual(["app/Counter"])
    const follower = bootstrapMembers.find((n) => `n${n}` !== leader)!
    const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", url(follower)])
    const outputOf = (...args: ReadonlyArray<string>) =>
      Effect.map(run(...args), ({ outputLines }) => outputLines.join("\n"))

    const status = yield* outputOf("status")
    for (const n of bootstrapMembers) expect(status).toMatch(new RegExp(`^${url(n)} +n${n} +voter`, "m"))
    expect((yield* Http.request("GET", `${url(follower)}/metrics`)).text).toMatch(
      /^raft_has_leader\{.*\} 1$/m
    )

    for (const command of [
      ["get", "a"],
      ["put", "a", "1"],
      ["watch", "a"]
    ]) {
      const { code, errorLines } = yield* run(...command)
      expect([code, errorLines.join()]).toEqual([2, expect.stringContaining("app/Counter")])
    }

    const { output, started } = yield* paste(readme.next())
    expect(output).toMatch(/n4 is a voter[^]*n4 is the leader[^]*machine: app\/Counter/)
    nodes.push(...started)
    const file = NodePath.join(directory, "monday.backup")
    expect(yield* increment(100)).toBe(105)
    yield* Effect.repeat(Effect.zip(admin.status, fetchStatus(url(1))), {
      until: ([leading, own]) => own.appliedIndex >= leading.commitIndex
    })

    nodes[3]!.kill("SIGTERM")
    expect(yield* nodes[3]!.ended).toBe(0)
    for (const node of nodes) node.kill("SIGINT")
    expect(yield* Effect.forEach(nodes, ({ ended }) => ended)).toEqual([0, 0, 0, 0])

    const data = NodePath.join(directory, "data")
    const inspected = yield* InProcess.run(["inspect", NodePath.join(data, "n1")])
    expect(inspected.outputLines.join("\n")).toContain("n1")

    // A majority is lost for good.
    yield* InProcess.run([
      "recover",
      "--directory",
      NodePath.join(data, "n1"),
      "--force",
      "--remove=n2",
      "--remove=n3",
      "--remove=n4"
    ])
    const survivor = yield* start(1)
    yield* untilReady(1)
    expect(yield* increment(1)).toBe(106)
    yield* Shell.kill([survivor])

    // seats.e2e.test.ts starts restored nodes.
    NodeFs.rmSync(data, { recursive: true })
    const members = bootstrapMembers.flatMap((n) => ["--member", `n${n}=${address(n)}`])
    const place = ["--directory", NodePath.join(data, "n1"), "--node-id", "n1"]
    yield* InProcess.run([
      "restore",
      file,
      ...place,
      ...members,
      "--continue-after",
      `${Math.ceil(Date.now() / 1000)}`
    ])

    const [store] = yield* Serving.nodeSpecs(1)
    const wrong = [
      "--node-id",
      "n1",
      "--listen",
      address(1),
      "--http",
      `127.0.0.1:${store!.httpPort}`,
      ...members
    ]
    const refused = yield* InProcess.run(["serve", "--directory", NodePath.join(data, "n1"), ...wrong])
    expect([refused.code, refused.errorLines.join()]).toEqual([
      2,
      expect.stringContaining(
        "data of the state machine app/Counter, but this node runs effect-raft/kv/KvMachine"
      )
    ])
  }).pipe(Effect.provide(FetchHttpClient.layer))
)
