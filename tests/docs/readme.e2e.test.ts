/**
 * The examples of the READMEs do what the text says, and the `npm install` commands next to them are
 * complete.
 *
 * The examples are files in docs/snippets, and `code-blocks.test.ts` checks that the READMEs show these
 * files. A whole program runs in a child process. An example that exports its parts runs in the test's
 * process.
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

/** The pages from which a reader may start a new project. */
const startingPages = globSync(
  [
    "README.md",
    "packages/*/README.md",
    "docs/tutorials/write-a-state-machine.md",
    "docs/guides/*/{run-workflows,sharding,recipes,write-a-sql-machine,testing,write-a-transport}.md"
  ],
  { cwd: root }
).toSorted()

const pagesThatInstall = startingPages.filter((page) => /^npm install .*@effect-raft\//m.test(textOf(page)))

/** Captures the package of an import: `effect` for "effect/Layer", and `node` for "node:fs". */
const importedPackage = / from "((?:@[\w-]+\/)?[\w-]+)/g

it.each(pagesThatInstall)("%s installs each package that its programs import", (page) => {
  const text = textOf(page)
  const installArguments = Array.from(text.matchAll(/^npm install (.*)$/gm)).flatMap(([, args]) =>
    args!.split(" ")
  )
  // Drop the version range from an argument such as `effect@~4.2.3`.
  const installed = installArguments.map((argument) => argument.replace(/@~.*/, ""))
  const imported = Array.from(text.matchAll(importedPackage), ([, name]) => name!)
  // An indirect dependency is not enough, because pnpm does not let a program import one.
  assert.includeMembers(
    installed,
    imported.filter((name) => name !== "node")
  )
})

it("the counter in the README of core prints 2 at the node that increments it, and at another", () => {
  const printed = execFileSync(process.execPath, [resolve(root, "docs/snippets/readme-counter.ts")], {
    encoding: "utf8"
  })
  // INFO lines may follow: the nodes stop one by one, and a leader that stops early logs its leadership
  // transfer.
  assert.match(printed, /^2\n2\n(.* INFO .*\n)*$/)
})

it.live.each(["memory", "tcp"])(
  "the counter in the main README prints 2 with the %s transport",
  (transport) =>
    Effect.gen(function* () {
      // The program's ports, 7001 to 7003, may be in use on this host, so run a copy of it with free ones.
      const base = yield* Ports.reserve((from) => [from + 1, from + 2, from + 3])
      const program = textOf("docs/snippets/readme-layers.ts")
        .replaceAll(/\b700(\d)\b/g, (_, number) => `${base + Number(number)}`)
        .replace("process.argv[2]", JSON.stringify(transport))
      // Node reads the copy from its standard input, and resolves its imports from `cwd`.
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
    // Each run of this Effect starts a node on the same directory, adds 2, and stops the node.
    const startAndAddTwo = Counter.use((counter) => counter.Increment({ by: 2 })).pipe(
      Effect.provide(NodeRaft.layer(Counter, { nodeId: "n1", members: { n1: "127.0.0.1:0" }, directory }))
    )
    assert.strictEqual(yield* startAndAddTwo, 2)
    assert.strictEqual(yield* startAndAddTwo, 4)
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)

it.live("the key-value program puts, gets and swaps a value, both on a node and as a remote client", () =>
  Effect.gen(function* () {
    const port = yield* Ports.reserve((base) => [base, base + 1])
    const clientAddress = `127.0.0.1:${port + 1}`
    const onNode = yield* Layer.build(
      readmeKv.node({
        nodeId: "n1",
        members: { n1: "127.0.0.1:0" },
        directory: yield* temporaryDirectory,
        http: `127.0.0.1:${port}`,
        clients: clientAddress
      })
    )
    const remote = yield* Layer.build(readmeKv.remote(clientAddress))

    for (const services of [onNode, remote]) {
      // The program puts "hello" at `revision`, reads it as `entry`, and then calls `compareAndSet`.
      const { entry, result, revision } = yield* Effect.provideContext(readmeKv.program, services)
      const written = new TextEncoder().encode("hello")
      assert.deepStrictEqual(Option.getOrThrow(entry).value, written)
      assert(result.swapped)
      assert.isAbove(result.revision, revision)
    }
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)

it.effect(
  "the key-value transaction moves a task from open/ to done/, and returns false the second time",
  () =>
    Effect.gen(function* () {
      const { finish } = readmeKvTxn
      yield* Kv.use((kv) => kv.put("open/1", new TextEncoder().encode("write")))
      assert.strictEqual(yield* finish("1"), true)
      assert.strictEqual(yield* finish("1"), false)
      assert.deepStrictEqual(yield* getText("done/1"), Option.some("write"))
    }).pipe(Effect.provide(Kv.layerMemory))
)

it.effect(
  "a typed value of the key-value store is read back with its Date, although it is stored as JSON",
  () =>
    Effect.gen(function* () {
      const { users } = readmeKvTxn
      const ann = { name: "Ann", since: yield* DateTime.nowAsDate }
      yield* users.put("ann", ann)
      assert.deepStrictEqual(Option.getOrThrow(yield* users.get("ann")).value, ann)
    }).pipe(Effect.provide(Kv.layerMemory))
)
