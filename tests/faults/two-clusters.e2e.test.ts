/** Commands whose endpoints lead to two clusters. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import { scenario, temporaryDirectory } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

const cluster = Effect.gen(function* () {
  const [place] = yield* Serving.nodeSpecs(1)
  yield* InProcess.serve(place!)
  yield* Http.put(place!.url, "key", place!.url)
  const { text } = yield* Http.request("GET", `${place!.url}/status`)
  return {
    url: place!.url,
    id: (JSON.parse(text) as { clusterId: string }).clusterId
  }
})

scenario("commands refuse endpoints of two clusters, and --cluster-id selects one for a read", () =>
  Effect.gen(function* () {
    const [a, b] = [yield* cluster, yield* cluster]
    const both = ["-e", `${a.url},${b.url}`]
    const file = NodePath.join(yield* temporaryDirectory, "backup")
    for (const command of [
      ["status"],
      ["member", "list"],
      ["member", "add", "n2=127.0.0.1:1", "--learner"],
      ["transfer"],
      ["put", "key", "x"],
      ["backup", file]
    ]) {
      const { code, errorLines } = yield* InProcess.run([...command, ...both])
      expect(errorLines.join()).toContain(
        `different clusters: ${a.url} belongs to ${a.id}, ${b.url} belongs to ${b.id}`
      )
      expect(code).toBe(2)
    }
    const endpoints = `${a.url},http://127.0.0.1:2,${b.url}`
    const lock = yield* InProcess.run(["lock", "job", "-e", endpoints, "--", "true"])
    expect([lock.code, lock.errorLines.join()]).toEqual([125, expect.stringContaining("different clusters")])
    const read = yield* InProcess.run(["get", "key", "--cluster-id", b.id, ...both])
    expect([read.code, read.bytes.toString()]).toEqual([0, b.url])
    for (const command of [
      ["put", "key", "x"],
      ["member", "list"]
    ])
      expect((yield* InProcess.run([...command, "--cluster-id", b.id, "-e", a.url])).code).toBe(2)
  })
)

scenario("commands exit with 2 if one node is of another cluster and the others are down", () =>
  Effect.gen(function* () {
    const { id, url } = yield* cluster
    const flags = ["--cluster-id", "d".repeat(32), "--timeout", "1000"]
    const runs = ["get key", "put key x", "watch key"].map((command) =>
      InProcess.run([...command.split(" "), "-e", `${url},http://127.0.0.1:2`, ...flags])
    )
    for (const { code, errorLines } of yield* Effect.all(runs, { concurrency: "unbounded" }))
      expect([code, errorLines.join()]).toEqual([2, expect.stringContaining(`belongs to cluster ${id}`)])
  })
)

scenario("the dashboard does not pass an operation on to another cluster at the leader's URL", () =>
  Effect.gen(function* () {
    const other = yield* cluster
    const [n1, n2] = yield* Serving.nodeSpecs(2)
    yield* Effect.all([InProcess.serve(n1!), InProcess.serve(n2!, ["--http-url", other.url])], {
      concurrency: 2
    })
    expect((yield* InProcess.run(["transfer", "--to", "n2", "-e", `${n1!.url},${n2!.url}`])).code).toBe(0)
    yield* Http.put(n1!.url, "key", "value")
    const headers = { "content-type": "application/json" }
    const { status } = yield* Effect.promise(() =>
      fetch(`${n1!.url}/leader/leadership`, { method: "POST", headers, body: "{}" })
    )
    expect(status).toBe(421)
  })
)
