/**
 * The programs of docs/tutorials/build-a-service-on-raft.md as processes, the guide that operates them, and
 * what a bundle of them contains.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import { gzipSync } from "node:zlib"
import { Faults, Linearizability } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { build } from "rolldown"
import { Kv } from "../../docs/snippets/KvInShort.ts"
import { makeClerk } from "../../examples/kv-on-raft/Clerk.ts"
import { type Server, TryAgain } from "../../examples/kv-on-raft/KvServer.ts"
import { send, workload } from "../../examples/kv-on-raft/Simulation.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

const files = ["KvServer", "Clerk", "log", "main", "node"].map((name) => `examples/kv-on-raft/${name}.ts`)

const serverAt = (url: string): Server => {
  const post = (path: string, body: object) =>
    Http.request("POST", `${url}${path}`, JSON.stringify(body), { "content-type": "application/json" }).pipe(
      Effect.mapError(({ message }) => new TryAgain({ message })),
      Effect.flatMap(({ status, text }) => {
        assert.oneOf(status, [200, 503], text)
        return status === 200
          ? Effect.succeed(JSON.parse(text) as string | null)
          : new TryAgain({ message: text })
      })
    )
  return { get: (key) => post("/get", { key }), write: (write) => Effect.asVoid(post("/write", write)) }
}

Command.scenario("the steps of the tutorial print what it says", () =>
  Effect.gen(function* () {
    const { directory, paste, start, untilReady, url } = yield* Shell.open(files)
    const [log, main] = [yield* start("log.ts"), yield* start("main.ts")]
    assert.deepEqual([yield* log.ended, yield* main.ended], [0, 0])
    assert.match(log.stdout(), /started { index: 2[^]*n3 Internal { index: 1.*\nn3 Command { index: 2/)
    assert.include(main.stdout(), "hello, world")

    const nodes = yield* Effect.forEach([1, 2, 3], (n) => start("node.ts", `${n}`))
    yield* Effect.forEach([1, 2, 3], untilReady)
    const tutorial = yield* Shell.page("docs/tutorials/build-a-service-on-raft.md")
    const { output } = yield* paste(tutorial.next())
    assert.match(output, /^"OK" from port \d+\n"hello"$/)

    // A majority is lost for good. The greeting is in the last batch of the log, which no node has stored as
    // committed.
    yield* Shell.kill(nodes)
    const survivor = join(directory, "data/n1")
    const { stdout } = yield* Command.run([
      "recover",
      "--directory",
      survivor,
      "--force",
      "--remove=n2",
      "--remove=n3"
    ])
    assert.include(stdout, "start your service on this directory")
    yield* Effect.andThen(start("node.ts", "1"), untilReady(1))
    const clerk = makeClerk("second", [serverAt(url(1))])
    yield* clerk.append("greeting", " again")
    assert.strictEqual(yield* clerk.get("greeting"), "hello again")
  })
)

Command.scenario("the guide operates the service, and gets its data back from a dump and from a copy", () =>
  Effect.gen(function* () {
    const { address, directory, paste, start, untilReady, url } = yield* Shell.open(files)
    const guide = yield* Shell.page("docs/guides/operate/service-on-raft.md")
    const startAll = Effect.tap(
      Effect.forEach([1, 2, 3], (n) => start("node.ts", `${n}`)),
      Effect.forEach([1, 2, 3], untilReady)
    )
    const clerkOf = (name: string, ...ns: ReadonlyArray<number>) => makeClerk(name, ns.map(url).map(serverAt))
    const first = yield* startAll
    const ann = clerkOf("ann", 1, 2, 3)
    yield* ann.put("greeting", 'say "hello"\n')
    yield* ann.put("other", "key")
    assert.lengthOf((yield* paste(guide.next())).output.match(/voter .* Healthy/g) ?? [], 3)
    const added = yield* paste(guide.next())
    assert.match(added.output, /n4 is a voter[^]*n4 is the leader/)
    yield* Shell.kill(added.started)

    yield* ann.get("greeting")
    yield* paste(guide.next())
    yield* Shell.kill(first)
    rmSync(join(directory, "data"), { recursive: true })
    const second = yield* startAll
    assert.isNull(yield* ann.get("greeting"))
    yield* paste(guide.next())
    assert.deepEqual([yield* ann.get("greeting"), yield* ann.get("other")], ['say "hello"\n', "key"])

    yield* untilReady(3)
    yield* Shell.kill([second[2]!], "SIGTERM")
    assert.strictEqual(yield* second[2]!.ended, 0)
    assert.include((yield* paste(guide.next())).output, "n3")
    yield* ann.put("other", "after the copy")
    yield* Shell.kill(second)
    yield* paste(guide.next())
    yield* untilReady(3)
    assert.strictEqual(yield* clerkOf("bob", 3).get("other"), "key")
    yield* start("node.ts", "5")
    const { stdout } = yield* Command.run(["member", "add", `n5=${address(5)}`, "--endpoint", url(3)])
    assert.include(stdout, "n5 is a voter")
    assert.strictEqual(yield* clerkOf("bob", 5).get("other"), "key")
  })
)

Command.scenario(
  "three processes with TCP and files stay linearizable through kill -9 of each, and of all",
  () =>
    Effect.gen(function* () {
      const examples = yield* Examples.install(files)
      const start = (n: number) =>
        Effect.tap(examples.start("node.ts", `${n}`), Http.awaitListening(`${examples.url(n)}/livez`))
      const kill = (node: Command.Running) => Effect.suspend(() => (node.kill("SIGKILL"), node.ended))
      const nodes = yield* Effect.forEach([1, 2, 3], start, { concurrency: 3 })
      const servers = [1, 2, 3].map((n) => serverAt(examples.url(n)))
      yield* makeClerk("first", servers).put("early", "before all snapshots")

      const recorder = yield* Linearizability.makeRecorder<
        Linearizability.KvInput,
        Linearizability.KvOutput
      >()
      let count = 0
      const clients = yield* Effect.forEach([0, 1, 2], (client) => {
        const clerk = makeClerk(`client ${client}`, servers)
        const rng = Faults.makeRng(client)
        const operation = Effect.suspend(() => {
          const input = workload.next({ client, count: count++, rng })
          const asked = { client, input, output: (read: string | null) => read, didNotHappen: () => false }
          return Effect.result(recorder.record(send(clerk)(input), asked))
        })
        return Effect.forkChild(Effect.forever(operation))
      })
      /** Enough writes for a snapshot on each running node. */
      const awaitProgress = Effect.suspend(() => {
        const target = count + 250
        return Command.until(Effect.sync(() => count >= target))
      })
      for (const at of [0, 1, 2]) {
        yield* Effect.andThen(awaitProgress, kill(nodes[at]!))
        yield* awaitProgress
        nodes[at] = yield* start(at + 1)
      }
      yield* Effect.forEach(nodes, kill, { concurrency: 3 })
      yield* Effect.forEach([1, 2, 3], start, { concurrency: 3 })
      yield* awaitProgress
      yield* Fiber.interruptAll(clients)

      const history = yield* recorder.operations
      const verdict = Linearizability.check(Linearizability.KvModel, history)
      assert.strictEqual(
        verdict._tag,
        "Linearizable",
        Linearizability.render(Linearizability.KvModel, verdict)
      )
      assert.isAbove(history.filter(({ outcome }) => outcome._tag === "Ok").length, 1700)
      for (const server of servers)
        assert.strictEqual(yield* makeClerk("last", [server]).get("early"), "before all snapshots")
      const inspected = yield* Command.run(["inspect", join(examples.directory, "data/n1")])
      assert.match(inspected.stdout, /\.snapshot .*all checksums correct/)
    })
)

it.effect("the state machine at the end of the tutorial is the same service", () =>
  Effect.gen(function* () {
    const { Append, Get, Put } = yield* Kv
    assert.isNull(yield* Get({ key: "greeting" }))
    yield* Put({ key: "greeting", value: "hello" })
    yield* Append({ key: "greeting", value: ", world" })
    assert.strictEqual(yield* Get({ key: "greeting" }), "hello, world")
  }).pipe(Effect.provide(Kv.layerMemory))
)

/** The modules of the core in a minified bundle, and its size with Effect. */
const bundle = async (file: string) => {
  const input = join(Command.root, file)
  const { output } = await build({ input, platform: "node", write: false, output: { minify: true } })
  const chunks = output.filter((each) => each.type === "chunk")
  const code = chunks.map((chunk) => chunk.code).join("")
  process.stdout.write(
    `${file}: ${Math.round(code.length / 1000)} kB, ${Math.round(gzipSync(code).length / 1000)} kB with gzip\n`
  )
  return chunks
    .flatMap((chunk) => Object.entries(chunk.modules))
    .flatMap(([id, { renderedLength }]) =>
      renderedLength > 0 ? (/core.src.internal.(.*)/.exec(id)?.[1] ?? []) : []
    )
}

it("a bundle of the example has no code that runs state machines, unlike one of the counter", async () => {
  const isAboveRaft = (module: string) => /^(machines|service)\b/.test(module)
  const modules = await bundle("examples/kv-on-raft/main.ts")
  assert.isTrue(modules.some((module) => module.endsWith("Election.ts")))
  assert.deepEqual(modules.filter(isAboveRaft), [])
  // The node needs the Schemas of the options, the status and calls, but nothing that runs a machine.
  const runsMachines = (module: string) =>
    /^(machines.(host|replica)|service.(node|layers(?!.RaftOptions)))\b/.test(module)
  assert.deepEqual((await bundle("examples/kv-on-raft/node.ts")).filter(runsMachines), [])
  assert.isNotEmpty((await bundle("docs/snippets/readme-counter.ts")).filter(runsMachines))
})
