/**
 * Tests what docs/compatibility.md promises for Bun and Deno: in-memory state machines work on both, TLS
 * works only on Bun, and SQL machines work on neither.
 *
 * Both runtimes are installed from their official npm packages. They run `runtimes/node.ts` in real
 * processes, either as a node or as a client of a counter. Each prints "total N" once it has read the
 * counter.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { describe, expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeChildProcess from "node:child_process"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { promisify } from "node:util"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"
import { Counter } from "./runtimes/Counter.ts"

const program = NodePath.join(import.meta.dirname, "runtimes/node.ts")
/** Turns off the check for updates and the telemetry of the runtimes. */
const env = { DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" }

/** In each round of the first test, one node is killed while a client writes. */
const writesPerRound = 200
const writesBeforeKill = 20

// `printArgs` make a runtime print the value of an expression, and `runArgs` make it run a file.
describe.each([
  { name: "Bun", version: "1.5.0", printArgs: ["--print"], runArgs: ["run"] },
  {
    name: "Deno",
    version: "2.9.10",
    printArgs: ["eval", "--print"],
    runArgs: ["run", "--allow-all", "--no-lock"]
  }
])("on $name $version", ({ name, printArgs, runArgs, version }) => {
  const hasTls = name !== "Deno"

  /**
   * Installs the runtime, and returns a function that starts `program` with it. That function runs the binary
   * directly, because a signal to `npx` would not reach it.
   */
  const install = Effect.promise(async () => {
    const args = ["--yes", `${name.toLowerCase()}@${version}`, ...printArgs, "process.execPath"]
    const { stdout } = await promisify(NodeChildProcess.execFile)("npx", args, { cwd: NodeOs.tmpdir() })
    return (role: "node" | "client" | "sql", options: object) =>
      Command.startProgram(stdout.trim(), [...runArgs, program, role, JSON.stringify(options)], env)
  })

  Command.scenario(
    `three nodes with files${hasTls ? " and TLS" : ""} apply each write once, despite kill -9 of each node and then of all`,
    () =>
      Effect.gen(function* () {
        const start = yield* install
        const specs = yield* Serving.nodeSpecs(3)
        const ca = new Authority()
        const certificates = yield* Command.temporaryDirectory
        const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
        // The log is kept so short that a node that was down has to catch up from a snapshot.
        const config = { ...LongTimeouts.config, snapshotEveryEntries: 20, snapshotTrailingEntries: 5 }
        /** Starts a node, and checks the total that it reads. */
        const startNode = Effect.fnUntraced(function* (
          { clientsPort, directory, id }: Serving.NodeSpec,
          expectedTotal: number
        ) {
          const tls = ca.issue(certificates, { name: id, role: "node" })
          const node = yield* start("node", {
            nodeId: id,
            members,
            directory,
            clients: `127.0.0.1:${clientsPort}`,
            ...(hasTls && { tls }),
            config
          })
          const [, total] = yield* node.waitForOutput(/^total (\d+)\n/m)
          expect(total).toBe(`${expectedTotal}`)
          return node
        })
        const startAll = (expectedTotal: number) =>
          Effect.forEach(specs, (spec) => startNode(spec, expectedTotal), { concurrency: "unbounded" })

        const nodes = yield* startAll(0)
        const clientOptions = {
          ...LongTimeouts.client,
          endpoints: specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`),
          ...(hasTls && { tls: ca.issue(certificates, { name: "app", role: "writer" }) })
        }
        const counter = Context.get(yield* Layer.build(NodeRaft.layerClient(Counter, clientOptions)), Counter)

        // Kill each node in turn while writes are in flight, and restart it after the round.
        const totals: Array<number> = []
        for (const [index, spec] of specs.entries()) {
          const write = Effect.map(counter.Add(), (total) => {
            totals.push(total)
            if (totals.length % writesPerRound === writesBeforeKill) nodes[index]!.kill("SIGKILL")
          })
          yield* Effect.replicateEffect(write, writesPerRound, { concurrency: 4 })
          expect(yield* nodes[index]!.ended).toBe("SIGKILL")
          nodes[index] = yield* startNode(spec, totals.length)
        }
        // Each write replies with the new total. If each was applied once, the replies are 1, 2, 3 and so on.
        const writes = specs.length * writesPerRound
        expect(totals.toSorted((a, b) => a - b)).toEqual(
          Array.from({ length: writes }, (_, index) => index + 1)
        )

        // Kill all nodes at once. They recover the total from their files, and a client on this runtime reads
        // it.
        yield* Shell.kill(nodes)
        yield* startAll(writes)
        const client = yield* start("client", clientOptions)
        expect([yield* client.ended, client.stdout()]).toEqual([0, `total ${writes}\n`])
      })
  )

  if (!hasTls)
    Command.scenario("a node and a client with TLS refuse to start", () =>
      Effect.gen(function* () {
        const start = yield* install
        const { n1 } = yield* Command.addresses
        const directory = yield* Command.temporaryDirectory
        const tls = new Authority().issue(yield* Command.temporaryDirectory, { name: "n1", role: "node" })
        const node = yield* start("node", { nodeId: "n1", members: { n1 }, directory, tls })
        const client = yield* start("client", { endpoints: [n1], tls })
        for (const child of [node, client]) {
          expect(yield* child.ended).not.toBe(0)
          expect(child.stdout() + child.stderr()).toContain("tls is not supported on Deno")
        }
      })
    )

  Command.scenario("a SQL machine refuses to start", () =>
    Effect.gen(function* () {
      const start = yield* install
      const { n1 } = yield* Command.addresses
      const directory = yield* Command.temporaryDirectory
      const node = yield* start("sql", { nodeId: "n1", members: { n1 }, directory })
      expect(yield* node.ended).not.toBe(0)
      expect(node.stdout() + node.stderr()).toContain(`needs Node, but this is ${name} ${version}`)
    })
  )
})
