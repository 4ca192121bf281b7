/**
 * Tests the operators' subcommands against a _service_: an application that is built directly on the `Raft`
 * log, with `NodeRaft.layerService`, and so has no state machines. The nodes and the CLI run in the test's
 * process, with real files and sockets.
 *
 * The helpers take a node by its number, so `print(2, "status")` runs `effect-raft status` with n2 as its
 * endpoint.
 */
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

/** The smallest possible service. It takes the committed entries, and does nothing with them. */
const readLog = Raft.use((raft) => Effect.forever(Queue.take(raft.applyCh)))

/**
 * Starts a cluster of the nodes 1 to `size`, at most 3, and waits until it is ready. `start` can add nodes up
 * to number 5, which wait until they are made members.
 */
const makeCluster = Effect.fnUntraced(function* (size: number) {
  const directory = yield* temporaryDirectory
  // Node n listens for peers at the base port plus n, and for HTTP at the base port plus 100 + n.
  const base = yield* Ports.reserve((from) => [1, 2, 3, 4, 5].flatMap((n) => [from + n, from + 100 + n]))
  const address = (n: number) => `127.0.0.1:${base + n}`
  const url = (n: number) => `http://${address(100 + n)}`
  const firstNodes = [1, 2, 3].slice(0, size)
  const members = Object.fromEntries(firstNodes.map((n) => [`n${n}`, address(n)]))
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
  const nodes = yield* Effect.forEach(firstNodes, start)
  yield* Effect.forEach(firstNodes, (n) => Http.awaitReady(url(n)))
  /** Runs the CLI with node `n` as its endpoint. */
  const run = (n: number, ...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "-e", url(n), ...LongTimeouts.clientFlags])
  /** Like `run`, but returns only the standard output. */
  const print = (n: number, ...args: ReadonlyArray<string>) =>
    Effect.map(run(n, ...args), ({ outputLines }) => outputLines.join("\n"))
  return { address, directory, nodes, print, run, start, url }
})

scenario("snapshot is refused, because a service takes its snapshots itself", () =>
  Effect.gen(function* () {
    const { run } = yield* makeCluster(1)
    const { code, errorLines } = yield* run(1, "snapshot")
    expect([code, errorLines]).toEqual([1, [expect.stringContaining("only the service can save")]])
  })
)

scenario("status, transfer and every member subcommand operate a service through a follower", () =>
  Effect.gen(function* () {
    const { address, nodes, print, start, url } = yield* makeCluster(3)

    // Make n1 the leader, so that n2 is a follower. `status` prints no table of state machines.
    expect(yield* print(2, "transfer", "--to", "n1")).toBe("n1 is the leader")
    const table = yield* print(2, "status")
    expect(table.match(/^http.* voter .* Healthy$/gm)).toHaveLength(3)
    expect(table).not.toContain("MACHINE")

    // Start two more nodes, and add n4 as a learner.
    yield* Effect.forEach([4, 5], start)
    expect((yield* Http.request("GET", `${url(4)}/health`)).text).toContain("not a member")
    yield* print(2, "member", "add", `n4=${address(4)}`, "--learner")
    yield* Http.awaitReady(url(4))
    yield* Http.awaitPromotable(url(1), "n4")
    const { members } = JSON.parse(yield* print(2, "member", "list", "--json")) as Admin.Status
    expect(members[3]).toMatchObject({ id: "n4", membership: "learner", http: url(4) })

    // Promote, demote, move and remove n4. Then replace n3 with n5.
    expect(yield* print(2, "member", "promote", "n4")).toMatch(/n4 +voter/)
    expect(yield* print(2, "member", "demote", "n4")).toMatch(/n4 +learner/)
    const moved = address(4).replace("127.0.0.1", "localhost")
    expect(yield* print(2, "member", "move", `n4=${moved}`)).toContain(moved)
    expect(yield* print(2, "member", "remove", "n4")).not.toContain("n4")
    const voters = [1, 2, 5].map((n) => `n${n}=${address(n)}`)
    expect(yield* print(2, "member", "replace", ...voters, "--remove", "n3")).toContain("are the voters")

    // Stop n2. `status` lists its endpoint n5 first, then the leader n1, and then n2, which does not answer.
    yield* Fiber.interrupt(nodes[1]!)
    const answers = JSON.parse(yield* print(5, "status", "--json")) as Array<{ status: Admin.Status | null }>
    expect(answers.map(({ status }) => status?.role)).toEqual(["Follower", "Leader", undefined])

    // Add a learner that never runs. n2 is down, so it misses this entry. Below the line "… whose log ends at
    // N:", `status` has a table with the columns PEER, REACHABLE, STORED, APPLIED, BEHIND and RECEIVING.
    yield* print(5, "member", "add", "n6=127.0.0.1:1", "--learner")
    const status = print(5, "status")
    const n5HasAppliedWholeLog = /ends at (\d+):[^]*^n5 +yes +\1 +\1 +0 +-$/m
    const n2HasPartOfLog = /^n2 +no +[1-9]\d* +[1-9]\d* +[1-9]\d* \(\d+ bytes\) +-$/m
    const n6HasNothing = /^n6 +no +0 +0 +\d+ \(\d+ bytes\) +-$/m
    yield* until(Effect.map(status, (text) => n5HasAppliedWholeLog.test(text)))
    expect(yield* status).toMatch(n2HasPartOfLog)
    expect(yield* status).toMatch(n6HasNothing)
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
      // To `get`, a node without the key-value store is a wrong endpoint, and so wrong usage (2). The others
      // fail (1).
      expect(code, args.join(" ")).toBe(args[0] === "get" ? 2 : 1)
      expect(errorLines.join()).toContain("no state machines")
    }
  })
)
