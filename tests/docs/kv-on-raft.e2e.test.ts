/**
 * Tests examples/kv-on-raft, the key-value service of docs/tutorials/build-a-service-on-raft.md: its programs
 * as real processes, the guide that operates them, and what a bundle of them contains.
 *
 * A _clerk_ is the example's client, which tries the servers in turn until one answers. `node.ts N` runs the
 * node nN. `guide.next()` returns a page's next shell block, and `paste` runs it in bash, as a reader would
 * (see Shell.ts).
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

/** Lets a clerk call a node over HTTP. No answer, or the status 503, makes the clerk try again. */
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

Command.scenario(
  "the tutorial's programs print what it says, and one of its nodes can be recovered with the data",
  () =>
    Effect.gen(function* () {
      const { directory, paste, start, untilReady, url } = yield* Shell.open(files)

      // The two programs that run a cluster in one process. In the log, the leader's own entry is at index 1,
      // and the program's command at index 2.
      const log = yield* start("log.ts")
      const main = yield* start("main.ts")
      assert.deepEqual([yield* log.ended, yield* main.ended], [0, 0])
      assert.match(log.stdout(), /started { index: 2[^]*n3 Internal { index: 1.*\nn3 Command { index: 2/)
      assert.include(main.stdout(), "hello, world")

      // Three processes. The tutorial's shell block writes the greeting "hello", and reads it.
      const nodes = yield* Effect.forEach([1, 2, 3], (n) => start("node.ts", `${n}`))
      yield* Effect.forEach([1, 2, 3], untilReady)
      const tutorial = yield* Shell.page("docs/tutorials/build-a-service-on-raft.md")
      const { output } = yield* paste(tutorial.next())
      assert.match(output, /^"OK" from port \d+\n"hello"$/)

      // A majority is lost for good. The greeting is in the last batch of the log, which no node has stored
      // as committed. The recovery of n1 must keep it all the same.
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

Command.scenario(
  "the guide changes the service's members, and gets its data back from a dump and from a copied directory",
  () =>
    Effect.gen(function* () {
      const { address, bundle, directory, paste, start, untilReady, url } = yield* Shell.open(files)
      yield* bundle("node.ts")
      const guide = yield* Shell.page("docs/guides/operate/service-on-raft.md")
      const startAll = Effect.tap(
        Effect.forEach([1, 2, 3], (n) => start("node.ts", `${n}`)),
        Effect.forEach([1, 2, 3], untilReady)
      )
      const clerkOf = (name: string, ...nodeNumbers: ReadonlyArray<number>) =>
        makeClerk(name, nodeNumbers.map(url).map(serverAt))

      // Start a cluster with two keys. The quotes and the newline must survive the dump and the shell.
      const firstNodes = yield* startAll
      const ann = clerkOf("ann", 1, 2, 3)
      yield* ann.put("greeting", 'say "hello"\n')
      yield* ann.put("other", "key")

      // "Check the nodes"
      assert.lengthOf((yield* paste(guide.next())).output.match(/voter .* Healthy/g) ?? [], 3)

      // "Change the members" adds n4, makes it the leader, and removes it.
      const added = yield* paste(guide.next())
      assert.match(added.output, /n4 is a voter[^]*n4 is the leader/)
      yield* Shell.kill(added.started)

      // "Let the service export its state". The read waits until the remaining nodes have a leader.
      yield* ann.get("greeting")
      yield* paste(guide.next())

      // All data is lost. The guide loads the dump into a new, empty cluster.
      yield* Shell.kill(firstNodes)
      rmSync(join(directory, "data"), { recursive: true })
      const secondNodes = yield* startAll
      assert.isNull(yield* ann.get("greeting"))
      yield* paste(guide.next())
      assert.deepEqual([yield* ann.get("greeting"), yield* ann.get("other")], ['say "hello"\n', "key"])

      // "Copy the directory of a stopped node"
      const n3 = secondNodes[2]!
      yield* untilReady(3)
      yield* Shell.kill([n3], "SIGTERM")
      assert.strictEqual(yield* n3.ended, 0)
      assert.include((yield* paste(guide.next())).output, "n3")

      // The guide recovers n3 from the copy, as a cluster of one. It lacks the write that came after the
      // copy.
      yield* ann.put("other", "after the copy")
      yield* Shell.kill(secondNodes)
      yield* paste(guide.next())
      yield* untilReady(3)
      assert.strictEqual(yield* clerkOf("bob", 3).get("other"), "key")

      // The recovered cluster can grow again.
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
      yield* examples.bundle("node.ts")
      const start = (n: number) =>
        Effect.tap(examples.start("node.ts", `${n}`), Http.awaitListening(`${examples.url(n)}/livez`))
      const nodes = yield* Effect.forEach([1, 2, 3], start, { concurrency: 3 })
      const servers = [1, 2, 3].map((n) => serverAt(examples.url(n)))
      // No other client uses this key. The test reads it at the end, after many snapshots.
      yield* makeClerk("first", servers).put("early", "before all snapshots")

      // Three clients send random requests without a pause, and the recorder notes each request and answer.
      const recorder = yield* Linearizability.makeRecorder<
        Linearizability.KvInput,
        Linearizability.KvOutput
      >()
      let startedOperations = 0
      const clients = yield* Effect.forEach([0, 1, 2], (client) => {
        const clerk = makeClerk(`client ${client}`, servers)
        const rng = Faults.makeRng(client)
        const operation = Effect.suspend(() => {
          const input = workload.next({ client, count: startedOperations, rng })
          startedOperations += 1
          // A request that has failed may still have taken effect, so `didNotHappen` is never true.
          const description = {
            client,
            input,
            output: (read: string | null) => read,
            didNotHappen: () => false
          }
          return Effect.result(recorder.record(send(clerk)(input), description))
        })
        return Effect.forkChild(Effect.forever(operation))
      })
      /**
       * Waits for 250 more operations. About 150 are writes, and a node takes a snapshot every 100 entries.
       */
      const awaitProgress = Effect.suspend(() => {
        const target = startedOperations + 250
        return Command.until(Effect.sync(() => startedOperations >= target))
      })

      // Kill and restart each node in turn.
      for (const index of [0, 1, 2]) {
        yield* awaitProgress
        yield* Shell.kill([nodes[index]!])
        yield* awaitProgress
        nodes[index] = yield* start(index + 1)
      }

      // Kill and restart all nodes at once.
      yield* Shell.kill(nodes)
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
      // The seven waits took at least 1,750 operations, and nearly all of them must have succeeded.
      assert.isAbove(history.filter(({ outcome }) => outcome._tag === "Ok").length, 1700)

      // Each node still has the first key, and n1 has an intact snapshot on its disk.
      for (const server of servers)
        assert.strictEqual(yield* makeClerk("last", [server]).get("early"), "before all snapshots")
      const inspected = yield* Command.run(["inspect", join(examples.directory, "data/n1")])
      assert.match(inspected.stdout, /\.snapshot .*all checksums correct/)
    })
)

it.effect("the short state machine at the end of the tutorial offers the same Get, Put and Append", () =>
  Effect.gen(function* () {
    const { Append, Get, Put } = yield* Kv
    assert.isNull(yield* Get({ key: "greeting" }))
    yield* Put({ key: "greeting", value: "hello" })
    yield* Append({ key: "greeting", value: ", world" })
    assert.strictEqual(yield* Get({ key: "greeting" }), "hello, world")
  }).pipe(Effect.provide(Kv.layerMemory))
)

/**
 * Bundles a program, and returns the modules of packages/core/src/internal that have code in the bundle, as
 * paths from that directory. It also prints the size of the minified bundle, which includes Effect.
 */
const bundledCoreModules = async (file: string) => {
  const input = join(Command.root, file)
  const { output } = await build({ input, platform: "node", write: false, output: { minify: true } })
  const chunks = output.filter((each) => each.type === "chunk")
  const code = chunks.map((chunk) => chunk.code).join("")
  process.stdout.write(
    `${file}: ${Math.round(code.length / 1000)} kB, ${Math.round(gzipSync(code).length / 1000)} kB with gzip\n`
  )
  const modules: Array<string> = []
  for (const chunk of chunks) {
    for (const [id, { renderedLength }] of Object.entries(chunk.modules)) {
      // In this pattern and those below, a dot stands for the path separator of any platform.
      const path = /core.src.internal.(.*)/.exec(id)?.[1]
      if (path !== undefined && renderedLength > 0) modules.push(path)
    }
  }
  return modules
}

it("a bundle of the example's main.ts has Raft, but none of the layers above it", async () => {
  const isAboveRaft = (module: string) => /^(machines|service)\b/.test(module)
  const modules = await bundledCoreModules("examples/kv-on-raft/main.ts")
  assert.isTrue(modules.some((module) => module.endsWith("Election.ts")))
  assert.deepEqual(modules.filter(isAboveRaft), [])
})

it("a bundle of the example's node.ts has no code that runs state machines, unlike the README's counter", async () => {
  // The node needs the Schemas of the options, the status and calls, so some modules above Raft are allowed.
  const runsMachines = (module: string) =>
    /^(machines.(host|replica)|service.(node|layers(?!.RaftOptions)))\b/.test(module)
  const nodeModules = await bundledCoreModules("examples/kv-on-raft/node.ts")
  assert.deepEqual(nodeModules.filter(runsMachines), [])

  // The counter is a state machine, so it shows that the pattern matches such code.
  const counterModules = await bundledCoreModules("docs/snippets/readme-counter.ts")
  assert.isNotEmpty(counterModules.filter(runsMachines))
})
