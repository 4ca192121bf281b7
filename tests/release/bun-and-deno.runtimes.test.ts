/**
 * What docs/compatibility.md promises for Bun and Deno. Both are installed from their official npm packages.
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
const env = { DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" }

describe.each([
  { name: "Bun", version: "1.5.0", print: ["--print"], run: ["run"] },
  { name: "Deno", version: "2.9.6", print: ["eval", "--print"], run: ["run", "--allow-all", "--no-lock"] }
])("on $name $version", ({ name, print, run, version }) => {
  const hasTls = name !== "Deno"

  /** Returns a function that starts the binary itself, because a signal to `npx` would not reach it. */
  const install = Effect.promise(async () => {
    const args = ["--yes", `${name.toLowerCase()}@${version}`, ...print, "process.execPath"]
    const { stdout } = await promisify(NodeChildProcess.execFile)("npx", args, { cwd: NodeOs.tmpdir() })
    return (role: "node" | "client" | "sql", options: object) =>
      Command.startProgram(stdout.trim(), [...run, program, role, JSON.stringify(options)], env)
  })

  Command.scenario(
    `three nodes with files${hasTls ? " and TLS" : ""} apply each write once, despite kill -9 of each node and then of all`,
    () =>
      Effect.gen(function* () {
        const start = yield* install
        const places = yield* Serving.nodeSpecs(3)
        const [authority, certificates] = [new Authority(), yield* Command.temporaryDirectory]
        const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
        // A node that was down has to catch up from a snapshot.
        const config = { ...LongTimeouts.config, snapshotEveryEntries: 20, snapshotTrailingEntries: 5 }
        const startNode = Effect.fnUntraced(function* (
          { clientsPort, directory, id }: Serving.NodeSpec,
          total: number
        ) {
          const tls = authority.issue(certificates, { name: id, role: "node" })
          const node = yield* start("node", {
            nodeId: id,
            members,
            directory,
            clients: `127.0.0.1:${clientsPort}`,
            ...(hasTls && { tls }),
            config
          })
          expect((yield* node.waitForOutput(/^total (\d+)\n/m))[1]).toBe(`${total}`)
          return node
        })
        const startAll = (total: number) =>
          Effect.forEach(places, (place) => startNode(place, total), { concurrency: "unbounded" })

        const nodes = yield* startAll(0)
        const clientOptions = {
          ...LongTimeouts.client,
          endpoints: places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`),
          ...(hasTls && { tls: authority.issue(certificates, { name: "app", role: "writer" }) })
        }
        const counter = Context.get(yield* Layer.build(NodeRaft.layerClient(Counter, clientOptions)), Counter)
        const totals: Array<number> = []
        for (const [at, place] of places.entries()) {
          const write = Effect.map(counter.Add(), (total) => {
            if (totals.push(total) % 200 === 20) nodes[at]!.kill("SIGKILL")
          })
          yield* Effect.replicateEffect(write, 200, { concurrency: 4 })
          expect(yield* nodes[at]!.ended).toBe("SIGKILL")
          nodes[at] = yield* startNode(place, totals.length)
        }
        expect(totals.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 600 }, (_, at) => at + 1))

        yield* Shell.kill(nodes)
        yield* startAll(600)
        const client = yield* start("client", clientOptions)
        expect([yield* client.ended, client.stdout()]).toEqual([0, "total 600\n"])
      })
  )

  if (!hasTls)
    Command.scenario("a node and a client with TLS refuse to start", () =>
      Effect.gen(function* () {
        const start = yield* install
        const [{ n1 }, directory] = [yield* Command.addresses, yield* Command.temporaryDirectory]
        const tls = new Authority().issue(yield* Command.temporaryDirectory, { name: "n1", role: "node" })
        const node = yield* start("node", { nodeId: "n1", members: { n1 }, directory, tls })
        for (const child of [node, yield* start("client", { endpoints: [n1], tls })]) {
          expect(yield* child.ended).not.toBe(0)
          expect(child.stdout() + child.stderr()).toContain("tls is not supported on Deno")
        }
      })
    )

  Command.scenario("a SQL machine refuses to start", () =>
    Effect.gen(function* () {
      const start = yield* install
      const [{ n1 }, directory] = [yield* Command.addresses, yield* Command.temporaryDirectory]
      const node = yield* start("sql", { nodeId: "n1", members: { n1 }, directory })
      expect(yield* node.ended).not.toBe(0)
      expect(node.stdout() + node.stderr()).toContain(`needs Node, but this is ${name} ${version}`)
    })
  )
})
