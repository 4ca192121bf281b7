/**
 * Tests that the CLI and the dashboard notice when an address leads to the wrong cluster, as after a typo in
 * the list of endpoints. Clusters are told apart by their ids. The nodes and the CLI run in this process,
 * with real files and sockets.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import { scenario, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

/** The CLI's exit code for wrong usage, which a retry does not fix. */
const usageExitCode = 2
/** The exit code with which `lock` says that it has not run its command. */
const notRunExitCode = 125

/** Nothing listens here, so this stands for a node that is down. */
const deadUrl = "http://127.0.0.1:2"

/**
 * Starts a cluster of one node. The value of its key "key" is its URL, so a read shows which cluster has
 * answered.
 */
const startCluster = Effect.gen(function* () {
  const [spec] = yield* Serving.nodeSpecs(1)
  yield* InProcess.serve(spec!)
  yield* Http.put(spec!.url, "key", spec!.url)
  const { text } = yield* Http.request("GET", `${spec!.url}/status`)
  return {
    url: spec!.url,
    id: (JSON.parse(text) as { clusterId: string }).clusterId
  }
})

scenario("the CLI refuses endpoints of two clusters, and --cluster-id selects one for a read", () =>
  Effect.gen(function* () {
    const a = yield* startCluster
    const b = yield* startCluster
    const bothEndpoints = ["-e", `${a.url},${b.url}`]
    const file = NodePath.join(yield* temporaryDirectory, "backup")

    // Each subcommand says which endpoint belongs to which cluster.
    for (const command of [
      ["status"],
      ["member", "list"],
      ["member", "add", "n2=127.0.0.1:1", "--learner"],
      ["transfer"],
      ["put", "key", "x"],
      ["backup", file]
    ]) {
      const { code, errorLines } = yield* InProcess.run([...command, ...bothEndpoints])
      expect(errorLines.join()).toContain(
        `different clusters: ${a.url} belongs to ${a.id}, ${b.url} belongs to ${b.id}`
      )
      expect(code).toBe(usageExitCode)
    }

    // `lock` refuses too, even with a dead endpoint between the two.
    const endpoints = `${a.url},${deadUrl},${b.url}`
    const lock = yield* InProcess.run(["lock", "job", "-e", endpoints, "--", "true"])
    expect([lock.code, lock.errorLines.join()]).toEqual([
      notRunExitCode,
      expect.stringContaining("different clusters")
    ])

    // With --cluster-id, a read is answered by that cluster, although the other one is listed first.
    const read = yield* InProcess.run(["get", "key", "--cluster-id", b.id, ...bothEndpoints])
    expect([read.code, read.bytes.toString()]).toEqual([0, b.url])

    // If the only endpoint belongs to another cluster than --cluster-id names, the CLI refuses.
    for (const command of [
      ["put", "key", "x"],
      ["member", "list"]
    ])
      expect((yield* InProcess.run([...command, "--cluster-id", b.id, "-e", a.url])).code).toBe(usageExitCode)
  })
)

scenario(
  "the CLI reports wrong usage, not an outage, if the only node that answers is of another cluster",
  () =>
    Effect.gen(function* () {
      const { id, url } = yield* startCluster
      const otherClusterId = "d".repeat(32)
      const flags = ["--cluster-id", otherClusterId, "--timeout", "1000"]
      const runs = ["get key", "put key x", "watch key"].map((command) =>
        InProcess.run([...command.split(" "), "-e", `${url},${deadUrl}`, ...flags])
      )
      for (const { code, errorLines } of yield* Effect.all(runs, { concurrency: "unbounded" }))
        expect([code, errorLines.join()]).toEqual([
          usageExitCode,
          expect.stringContaining(`belongs to cluster ${id}`)
        ])
    })
)

scenario(
  "an operation that the dashboard forwards is refused if the leader's URL leads to another cluster",
  () =>
    Effect.gen(function* () {
      const other = yield* startCluster

      // n2 advertises the other cluster's URL as its own, and becomes the leader.
      const [n1, n2] = yield* Serving.nodeSpecs(2)
      yield* Effect.all([InProcess.serve(n1!), InProcess.serve(n2!, ["--http-url", other.url])], {
        concurrency: 2
      })
      expect((yield* InProcess.run(["transfer", "--to", "n2", "-e", `${n1!.url},${n2!.url}`])).code).toBe(0)
      yield* Http.put(n1!.url, "key", "value")

      // n1's dashboard forwards this request for a leadership transfer to the leader's URL.
      const headers = { "content-type": "application/json" }
      const { status, text } = yield* Http.request("POST", `${n1!.url}/leader/leadership`, "{}", headers)
      expect(status).toBe(421)
      // A node that is not the leader answers 421 too, so check the reason.
      expect(text).toContain("WrongCluster")
    })
)
