/**
 * Follows packages/node/README.md, to check that the CLI can operate a cluster whose state machine is not the
 * key-value store. The README's counter runs in real processes, and its shell blocks run in bash. The test
 * then tries further subcommands, with the CLI in its own process.
 *
 * It is one long test, because each phase needs the cluster or the files that the earlier ones have left.
 */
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

/**
 * Copies the README's programs into a temporary directory, with a shell. `start(n)` starts node n, and
 * `increment` adds to the counter as a remote client, and returns the total.
 */
const install = Effect.map(
  Shell.open(["docs/snippets/readme-node.ts", "docs/snippets/Counter.ts"]),
  (example) => ({
    ...example,
    start: (n: number) => example.start("readme-node.ts", `${n}`),
    increment: (by: number) =>
      Effect.provide(
        Counter.use((counter) => counter.Increment({ by })),
        NodeRaft.layerClient(Counter, {
          // These are the offsets of the three nodes' ports for clients.
          endpoints: [201, 202, 203].map(example.address),
          timeout: "60 seconds"
        })
      )
  })
)

/** The numbers of the nodes that create the cluster. The README adds n4 later. */
const bootstrapMembers = [1, 2, 3]

Command.scenario(
  "the CLI can call, extend, back up, recover and restore a cluster that runs the README's counter",
  () =>
    Effect.gen(function* () {
      const { address, directory, increment, paste, start, untilReady, url } = yield* install

      // Start the cluster. The README calls its program `node.ts`.
      NodeFs.symlinkSync("readme-node.ts", NodePath.join(directory, "node.ts"))
      const nodes = yield* Effect.forEach(bootstrapMembers, start)
      yield* Effect.forEach(bootstrapMembers, untilReady)

      // The README's first block adds 2 to the counter, and reads the total.
      const readme = yield* Shell.page("packages/node/README.md")
      expect((yield* paste(readme.next())).output).toBe("2\n2\n")
      expect(yield* increment(3)).toBe(5)

      // Find a follower, and send the next subcommands to it.
      const admin = yield* Admin.make({ endpoints: bootstrapMembers.map(url) })
      const { leader, machines } = yield* admin.status
      expect(machines.map(({ name }) => name)).toEqual(["app/Counter"])
      const follower = bootstrapMembers.find((n) => `n${n}` !== leader)!
      const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", url(follower)])
      const outputOf = (...args: ReadonlyArray<string>) =>
        Effect.map(run(...args), ({ outputLines }) => outputLines.join("\n"))

      // The status lists all voters, and the metrics report a leader.
      const status = yield* outputOf("status")
      for (const n of bootstrapMembers) expect(status).toMatch(new RegExp(`^${url(n)} +n${n} +voter`, "m"))
      expect((yield* Http.request("GET", `${url(follower)}/metrics`)).text).toMatch(
        /^raft_has_leader\{.*\} 1$/m
      )

      // The subcommands of the key-value store are refused, with the name of the state machine that runs
      // instead.
      for (const command of [
        ["get", "a"],
        ["put", "a", "1"],
        ["watch", "a"]
      ]) {
        const { code, errorLines } = yield* run(...command)
        expect([code, errorLines.join()]).toEqual([2, expect.stringContaining("app/Counter")])
      }

      // The README's second block adds n4, makes it the leader, and takes a backup.
      const { output, started } = yield* paste(readme.next())
      expect(output).toMatch(/n4 is a voter[^]*n4 is the leader[^]*machine: app\/Counter/)
      nodes.push(...started)
      const backupFile = NodePath.join(directory, "monday.backup")

      // Write once more, and wait until n1 has applied that, because the cluster will be recovered from n1
      // alone.
      expect(yield* increment(100)).toBe(105)
      yield* Effect.repeat(Effect.zip(admin.status, fetchStatus(url(1))), {
        until: ([ofLeader, ofN1]) => ofN1.appliedIndex >= ofLeader.commitIndex
      })

      // Stop all nodes. Both signals lead to a clean exit.
      const n4 = nodes[3]!
      n4.kill("SIGTERM")
      expect(yield* n4.ended).toBe(0)
      for (const node of nodes) node.kill("SIGINT")
      expect(yield* Effect.forEach(nodes, ({ ended }) => ended)).toEqual([0, 0, 0, 0])

      // `inspect` reads the directory of a stopped node.
      const data = NodePath.join(directory, "data")
      const directoryOfN1 = NodePath.join(data, "n1")
      const inspected = yield* InProcess.run(["inspect", directoryOfN1])
      expect(inspected.outputLines.join("\n")).toContain("n1")

      // Suppose that the other three nodes are lost for good. `recover` makes n1 the only member, and it
      // still has the total of 105.
      yield* InProcess.run([
        "recover",
        "--directory",
        directoryOfN1,
        "--force",
        "--remove=n2",
        "--remove=n3",
        "--remove=n4"
      ])
      const survivor = yield* start(1)
      yield* untilReady(1)
      expect(yield* increment(1)).toBe(106)
      yield* Shell.kill([survivor])

      // Delete all data, and restore n1 from the backup. This test does not run the restored counter;
      // seats.e2e.test.ts starts restored nodes.
      NodeFs.rmSync(data, { recursive: true })
      const memberFlags = bootstrapMembers.flatMap((n) => ["--member", `n${n}=${address(n)}`])
      const nodeFlags = ["--directory", directoryOfN1, "--node-id", "n1"]
      yield* InProcess.run([
        "restore",
        backupFile,
        ...nodeFlags,
        ...memberFlags,
        "--continue-after",
        `${Math.ceil(Date.now() / 1000)}`
      ])

      // `serve` runs the key-value store, so it refuses the restored directory. The spec only supplies a free
      // HTTP port.
      const [spec] = yield* Serving.nodeSpecs(1)
      const serveFlags = [
        "--node-id",
        "n1",
        "--listen",
        address(1),
        "--http",
        `127.0.0.1:${spec!.httpPort}`,
        ...memberFlags
      ]
      const refused = yield* InProcess.run(["serve", "--directory", directoryOfN1, ...serveFlags])
      expect([refused.code, refused.errorLines.join()]).toEqual([
        2,
        expect.stringContaining(
          "data of the state machine app/Counter, but this node runs effect-raft/kv/KvMachine"
        )
      ])
    }).pipe(Effect.provide(FetchHttpClient.layer))
)
