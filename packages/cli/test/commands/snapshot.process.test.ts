/**
 * Tests `effect-raft snapshot`, and through it `Admin.takeSnapshot` and `POST /snapshot`. The nodes and the
 * CLI run in the test's process, with real files and sockets.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { layerNode, Notes } from "../support/Notes.ts"

const cli = (endpoints: string, ...args: ReadonlyArray<string>) =>
  InProcess.run([...args, "--endpoint", endpoints, ...LongTimeouts.clientFlags])

/** The last indexes of the snapshots in a node's directory, with which their files' names begin. */
const snapshotsIn = (directory: string) =>
  NodeFs.readdirSync(directory)
    .filter((name) => name.endsWith(".snapshot"))
    .map((name) => Number.parseInt(name, 10))

scenario("any node of the key-value store takes a snapshot through any endpoint", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecs(3)
    const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), { concurrency: "unbounded" })
    const { url } = specs[0]!
    const allUrls = specs.map((spec) => spec.url).join(",")
    yield* Effect.forEach(specs, (spec) => Http.awaitReady(spec.url))
    yield* cli(url, "put", "k", "v")

    // n1 is the only endpoint, and knows the URLs of the others.
    for (const spec of specs) {
      const { outputLines } = yield* cli(url, "snapshot", spec.id, "--json")
      const { index, nodeId } = JSON.parse(outputLines.join()) as { index: number; nodeId: string }
      expect(nodeId).toBe(spec.id)
      expect(snapshotsIn(spec.directory)).toContain(index)
    }

    // The node is unknown, or it is not clear which one is meant.
    const unknown = yield* cli(url, "snapshot", "n9")
    expect([unknown.code, unknown.errorLines]).toEqual([2, [expect.stringContaining("one of: n1, n2, n3")]])
    const unnamed = yield* cli(allUrls, "snapshot")
    expect([unnamed.code, unnamed.errorLines]).toEqual([2, [expect.stringContaining("name the node")]])

    // A load balancer may pass a request to the wrong node.
    const misdirected = yield* Effect.promise(async () => {
      const headers = { "content-type": "application/json", ...Http.requestHeader }
      const response = await fetch(`${url}/snapshot`, { method: "POST", headers, body: '{"nodeId":"n2"}' })
      return [response.status, await response.text()]
    })
    expect(misdirected).toEqual([409, expect.stringContaining('"reason":"WrongNode"')])

    // A stopped node is unavailable.
    yield* nodes[1]!.stop
    expect((yield* InProcess.run(["snapshot", "n2", "-e", url, "--timeout", "500"])).code).toBe(3)
  })
)

scenario("a SQL machine's failed snapshot shows in the status and the metrics until one succeeds", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const { directory, url } = spec
    const textAt = (path: string) => Effect.map(Http.request("GET", url + path), ({ text }) => text)

    yield* Effect.gen(function* () {
      yield* Notes.use(({ Add }) => Add({ text: "before" }))

      // A directory is in the way of the file into which a snapshot is written.
      const obstacle = NodePath.join(directory, "take.part")
      NodeFs.mkdirSync(obstacle)
      const failed = yield* cli(url, "snapshot")
      expect([failed.code, failed.errorLines]).toEqual([
        1,
        [expect.stringContaining("No snapshot was written")]
      ])
      expect(yield* textAt("/status")).toContain("No snapshot was written")
      expect(yield* textAt("/metrics")).toMatch(/^raft_snapshot_failing\{.*\} 1$/m)

      NodeFs.rmdirSync(obstacle)
      const cured = yield* cli(url, "snapshot")
      const { appliedIndex } = yield* RaftNode.use(({ status }) => status)
      expect(cured.outputLines).toEqual([`n1 has a snapshot up to index ${appliedIndex}`])
      expect(snapshotsIn(directory)).toEqual([appliedIndex])
      expect(yield* textAt("/status")).not.toContain("No snapshot was written")
      expect(yield* textAt("/metrics")).toMatch(/^raft_snapshot_failing\{.*\} 0$/m)
    }).pipe(Effect.provide(layerNode(spec)))

    // The node starts from that snapshot.
    const notes = yield* Effect.provide(
      Notes.use(({ All }) => All()),
      layerNode(spec)
    )
    expect(notes).toEqual(["before"])
  })
)
