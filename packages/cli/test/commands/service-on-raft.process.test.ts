/** The subcommands for operators at a cluster of `NodeRaft.layerService`, which has no state machines. */
import { join } from "node:path"
import { Raft } from "@effect-raft/core/Raft"
import type * as Admin from "@effect-raft/node/Admin"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import { scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as Ports from "../../src/cluster/Ports.ts"

const readLog = Raft.use((raft) => Effect.forever(Queue.take(raft.applyCh)))

/** Starts nodes 1 to `size`. Those that are started later wait to be added. */
const makeCluster = Effect.fnUntraced(function* (size: number) {
  const directory = yield* temporaryDirectory
  const base = yield* Ports.reserve((from) => [1, 2, 3, 4, 5].flatMap((n) => [from + n, from + 100 + n]))
  const address = (n: number) => `127.0.0.1:${base + n}`
  const url = (n: number) => `http://${address(100 + n)}`
  const first = [1, 2, 3].slice(0, size)
  const members = Object.fromEntries(first.map((n) => [`n${n}`, address(n)]))
  const start = (n: number) => {
    const node = NodeRaft.layerService({
      nodeId: `n${n}`,
      ...(n <= size ? { members } : { join: true, address: address(n) }),
      directory: join(directory, `n${n}`),
      http: address(100 + n),
      config: LongTimeouts.configFor(size)
    })
    return Effect.tap(Effect.forkScoped(NodeRaft.launch(node, readLog)), Http.awaitListening(url(n)))
  }
  const nodes = yield* Effect.forEach(first, start)
  yield* Effect.forEach(first, (n) => Http.awaitReady(url(n)))
  const run = (n: number, ...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "-e", url(n), ...LongTimeouts.clientFlags])
  const print = (n: number, ...args: ReadonlyArray<string>) =>
    Effect.map(run(n, ...args), ({ outputLines }) => outputLines.join("\n"))
  return { address, directory, nodes, print, run, start, url }
})

scenario("status, transfer and every member subcommand operate a service through a follower", () =>
  Effect.gen(function* () {
    const { address, nodes, print, start, url } = yield* makeCluster(3)
    expect(yield* print(2, "transfer", "--to", "n1")).toBe("n1 is the leader")
    const table = yield* print(2, "status")
    expect(table.match(/^http.* voter .* Healthy$/gm)).toHaveLength(3)
    expect(table).not.toContain("MACHINE")

    yield* Effect.forEach([4, 5], start)
    expect((yield* Http.request("GET", `${url(4)}/health`)).text).toContain("not a member")
    yield* print(2, "member", "add", `n4=${address(4)}`, "--learner")
    yield* Http.awaitReady(url(4))
    yield* Http.awaitPromotable(url(1), "n4")
    const { members } = JSON.parse(yield* print(2, "member", "list", "--json")) as Admin.Status
    expect(members[3]).toMatchObject({ id: "n4", membership: "learner", http: url(4) })
    expect(yield* print(2, "member", "promote", "n4")).toMatch(/n4 +voter/)
    expect(yield* print(2, "member", "demote", "n4")).toMatch(/n4 +learner/)
    const moved = address(4).replace("127.0.0.1", "localhost")
    expect(yield* print(2, "member", "move", `n4=${moved}`)).toContain(moved)
    expect(yield* print(2, "member", "remove", "n4")).not.toContain("n4")
    const voters = [1, 2, 5].map((n) => `n${n}=${address(n)}`)
    expect(yield* print(2, "member", "replace", ...voters, "--remove", "n3")).toContain("are the voters")

    yield* Fiber.interrupt(nodes[1]!)
    const answers = JSON.parse(yield* print(5, "status", "--json")) as Array<{ status: Admin.Status | null }>
    expect(answers.map(({ status }) => status?.role)).toEqual(["Follower", "Leader", undefined])

    // n2 is down, so it misses the entry that adds this learner.
    yield* print(5, "member", "add", "n6=127.0.0.1:1", "--learner")
    const status = print(5, "status")
    yield* until(Effect.map(status, (text) => /ends at (\d+):[^]*^n5 +yes +\1 +\1 +0 +-$/m.test(text)))
    expect(yield* status).toMatch(/^n2 +no +[1-9]\d* +[1-9]\d* +[1-9]\d* \(\d+ bytes\) +-$/m)
    expect(yield* status).toMatch(/^n6 +no +0 +0 +\d+ \(\d+ bytes\) +-$/m)
  })
)

scenario("the subcommands that need state machines say that a service has none", () =>
  Effect.gen(function* () {
    const { directory, run } = yield* makeCluster(1)
    for (const args of [
      ["backup", join(directory, "file")],
      ["call", "Get"],
      ["call", "Get", "--follow"],
      ["schedule", "list"],
      ["schedule", "pause"],
      ["machine", "remove", "app/Kv", "--dry-run"],
      ["sql", "select 1"],
      ["get", "key"]
    ]) {
      const { code, errorLines } = yield* run(1, ...args)
      // For the subcommands of the key-value store, a node that refuses them is a wrong endpoint.
      expect([args, code]).toEqual([args, args[0] === "get" ? 2 : 1])
      expect(errorLines.join()).toContain("no state machines")
    }
  })
)
