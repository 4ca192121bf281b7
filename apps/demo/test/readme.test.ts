/** The programs in the READMEs, in the recipes and in the guide to the cluster are files that are compiled and run here. */
import { execFileSync } from "node:child_process"
import { globSync, readFileSync } from "node:fs"
import { resolve } from "node:path"
import { NodeRaft } from "@effect-raft/node"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { Counter } from "../examples/Counter.ts"
import * as readmeKv from "../examples/readme-kv.ts"
import * as Ports from "../src/cluster/Ports.ts"
import { temporaryDirectory } from "./Command.ts"

const root = resolve(import.meta.dirname, "../../..")
const textOf = (file: string) => readFileSync(resolve(root, file), "utf8")

const withoutIndent = (text: string) => text.replaceAll(/^ +/gm, "")

const readmes = globSync(
  [
    "README.md",
    "packages/*/README.md",
    "docs/guides/{cluster,groups,recipes,simulation,sqlite,state-machine,transport}.md"
  ],
  {
    cwd: root
  }
).toSorted()

it.each(readmes)("every program in %s is an example file or an excerpt of one", (readme) => {
  const text = textOf(readme)
  const programs = Array.from(
    text.matchAll(/^(?:<!-- (example:|lines of) (.*) -->\n)?```ts\n([\s\S]*?)^```/gm)
  )
  assert.strictEqual(programs.length, text.split("```ts").length - 1)
  for (const [, extent, example, program] of programs) {
    assert.isDefined(example, `a program without its example:\n${program}`)
    if (extent === "example:") assert.strictEqual(program, textOf(example))
    else assert.include(withoutIndent(textOf(example)), withoutIndent(program!))
  }
})

const installing = readmes.filter((readme) => /^npm install .*@effect-raft\//m.test(textOf(readme)))

it.each(installing)("%s installs each package that its programs import", (readme) => {
  const text = textOf(readme)
  const installed = /^npm install (.*)$/m.exec(text)![1]!.split(" ")
  const imported = Array.from(text.matchAll(/ from "((?:@[\w-]+\/)?[\w-]+)/g), ([, name]) => name!)
  // With pnpm, a program cannot import the packages of its packages.
  assert.includeMembers(
    installed,
    imported.filter((name) => name !== "node")
  )
})

it("the counter prints what the README says", () => {
  const printed = execFileSync(process.execPath, [resolve(root, "apps/demo/examples/readme-counter.ts")], {
    encoding: "utf8"
  })
  assert.strictEqual(printed, "2\n2\n")
})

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
    const port = yield* Ports.freeBase((base) => [base])
    const onNode = yield* Layer.build(
      readmeKv.node({
        nodeId: "n1",
        members: { n1: "127.0.0.1:0" },
        directory: yield* temporaryDirectory,
        http: `127.0.0.1:${port}`
      })
    )
    for (const services of [onNode, yield* Layer.build(readmeKv.remote(`http://127.0.0.1:${port}`))]) {
      const { entry, result, revision } = yield* Effect.provideContext(readmeKv.program, services)
      const written = new TextEncoder().encode("hello")
      assert.deepStrictEqual(Option.getOrThrow(entry).value, written)
      assert.deepStrictEqual(result, { swapped: true, revision: revision + 1 })
    }
  }).pipe(Effect.scoped, Effect.provide(NodeServices.layer))
)
