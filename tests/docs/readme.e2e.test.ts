/**
 * The examples of the READMEs do what the text says. `code-blocks.test.ts` checks that the READMEs show these
 * files.
 */
import { execFileSync } from "node:child_process"
import { globSync, readFileSync } from "node:fs"
import { resolve } from "node:path"
import { getText, Kv } from "@effect-raft/kv/Kv"
import { NodeRaft } from "@effect-raft/node"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Counter } from "../../docs/snippets/Counter.ts"
import * as readmeKvTxn from "../../docs/snippets/readme-kv-txn.ts"
import * as readmeKv from "../../docs/snippets/readme-kv.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { root, temporaryDirectory } from "../support/Command.ts"

const textOf = (file: string) => readFileSync(resolve(root, file), "utf8")

const readmes = globSync(
  [
    "README.md",
    "packages/*/README.md",
    "docs/tutorials/write-a-state-machine.md",
    "docs/guides/*/{run-workflows,sharding,recipes,write-a-sql-machine,testing,write-a-transport}.md"
  ],
  {
    cwd: root
  }
).toSorted()

const installing = readmes.filter((readme) => /^npm install .*@effect-raft\//m.test(textOf(readme)))

it.each(installing)("%s installs each package that its programs import", (readme) => {
  const text = textOf(readme)
  const installed = Array.from(text.matchAll(/^npm install (.*)$/gm))
    .flatMap(([, names]) => names!.split(" "))
    .map((name) => name.replace(/@~.*/, ""))
  const imported = Array.from(text.matchAll(/ from "((?:@[\w-]+\/)?[\w-]+)/g), ([, name]) => name!)
  // With pnpm, a program cannot import the packages of its packages.
  assert.includeMembers(
    installed,
    imported.filter((name) => name !== "node")
  )
})

it("the counter prints what the README says", () => {
  const printed = execFileSync(process.execPath, [resolve(root, "docs/snippets/readme-counter.ts")], {
    encoding: "utf8"
  })
  // If a node that is closed early happens to lead, it logs its leadership transfer.
  assert.match(printed, /^2\n2\n(.* INFO .*\n)*$/)
})

it.live.each(["memory", "tcp"])("the counter that is composed as layers prints 2 over %s", (transport) =>
  Effect.gen(function* () {
    // The program uses ports from 7001 on, which may be taken here.
    const base = yield* Ports.reserve((from) => [from + 1, from + 2, from + 3])
    const program = textOf("docs/snippets/readme-layers.ts")
      .replaceAll(/\b700(\d)\b/g, (_, number) => `${base + Number(number)}`)
      .replace("process.argv[2]", JSON.stringify(transport))
    const printed = execFileSync(process.execPath, ["--input-type=module-typescript"], {
      cwd: resolve(root, "docs/snippets"),
      input: program,
      encoding: "utf8"
    })
    assert.match(printed, /^2\n(.* INFO .*\n)*$/)
    assert.notInclude(printed, "Lost the connection")
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)

it.live("the counter over TCP and in files keeps its value after a restart", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const once = Counter.use((counter) => counter.Increment({ by: 2 })).pipe(
      Effect.provide(NodeRaft.layer(Counter, { nodeId: "n1", members: { n1: "127.0.0.1:0" }, directory }))
    )
    assert.strictEqual(yield* once, 2)
    assert.strictEqual(yield* once, 4)
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)

it.live("the key-value program runs on a node, and over the network", () =>
  Effect.gen(function* () {
    const port = yield* Ports.reserve((base) => [base, base + 1])
    const onNode = yield* Layer.build(
      readmeKv.node({
        nodeId: "n1",
        members: { n1: "127.0.0.1:0" },
        directory: yield* temporaryDirectory,
        http: `127.0.0.1:${port}`,
        clients: `127.0.0.1:${port + 1}`
      })
    )
    for (const services of [onNode, yield* Layer.build(readmeKv.remote(`127.0.0.1:${port + 1}`))]) {
      const { entry, result, revision } = yield* Effect.provideContext(readmeKv.program, services)
      const written = new TextEncoder().encode("hello")
      assert.deepStrictEqual(Option.getOrThrow(entry).value, written)
      assert.deepStrictEqual(result, { swapped: true, revision: revision + 1 })
    }
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)

it.effect("the transaction moves a task once, and typed values keep their types", () =>
  Effect.gen(function* () {
    const { finish, users } = readmeKvTxn
    yield* Kv.use((kv) => kv.put("open/1", new TextEncoder().encode("write")))
    assert.deepStrictEqual([yield* finish("1"), yield* finish("1")], [true, false])
    assert.deepStrictEqual(yield* getText("done/1"), Option.some("write"))
    const ann = yield* Effect.map(DateTime.nowAsDate, (since) => ({ name: "Ann", since }))
    yield* users.put("ann", ann)
    assert.deepStrictEqual(Option.getOrThrow(yield* users.get("ann")).value, ann)
  }).pipe(Effect.provide(Kv.layerMemory))
)
