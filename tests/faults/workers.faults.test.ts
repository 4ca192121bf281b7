/**
 * Tests the programs of `examples/workers` as real processes. Three nodes hold a queue of tasks. _Workers_
 * take the tasks and print "working on <input>". The state machine records each finished task in a _feed_ of
 * events, which a _reader_ prints as "<worker> has done <input>". If a worker's heartbeats stop, the feed
 * says "<worker> is down".
 */
import * as NodeFs from "node:fs"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Pool } from "../../examples/workers/Pool.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

const nodeNumbers = [1, 2, 3]

// As in `examples/workers/node.ts`, node n has three ports, at these offsets from the base port.
const peerOffset = (n: number) => n
const httpOffset = (n: number) => 100 + n
const clientsOffset = (n: number) => 200 + n
const portsFrom = (base: number) =>
  nodeNumbers.flatMap((n) => [base + peerOffset(n), base + httpOffset(n), base + clientsOffset(n)])

/** Waits until the node at this URL listens and is ready. */
const awaitStarted = (url: string) =>
  Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url))

/** Reserves ports and a working directory. `start` runs a program of the example with them. */
const setUp = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve(portsFrom))
  const start = (file: string, ...args: Array<string>) =>
    Command.startExample(directory, `examples/workers/${file}`, args, { PORT: `${base}` })
  return { address: (offset: number) => `127.0.0.1:${base + offset}`, base, directory, start }
})

/** The inputs for a batch of tasks: "first-0", "first-1", and so on. */
const inputsOf = (batch: string, count: number) => Array.from({ length: count }, (_, n) => `${batch}-${n}`)

Command.scenario(
  "workers continue through a kill of the leader and a restore, and the reader notices the restore",
  () =>
    Effect.gen(function* () {
      const { address, directory, start } = yield* setUp
      const urlOf = (n: number) => `http://${address(httpOffset(n))}`
      const startNodes = Effect.tap(
        Effect.forEach(nodeNumbers, (n) => start("node.ts", `n${n}`)),
        Effect.forEach(nodeNumbers, (n) => awaitStarted(urlOf(n)))
      )
      const running = yield* startNodes
      const workers = yield* Effect.forEach(["ann", "bob", "cy"], (name) => start("client.ts", "work", name))
      const reader = yield* start("client.ts", "feed")

      /**
       * Submits one task every 40 ms. Each call has a new client, because a restored cluster refuses the old
       * ones.
       */
      const submit = (inputs: ReadonlyArray<string>) =>
        Pool.use((pool) => Effect.forEach(inputs, (input) => Effect.delay(pool.Submit({ input }), 40))).pipe(
          Effect.provide(
            NodeRaft.layerClient(Pool, { endpoints: nodeNumbers.map((n) => address(clientsOffset(n))) })
          )
        )
      /** The inputs of the tasks that the reader has reported as done so far. */
      const doneInputs = () => Array.from(reader.stdout().matchAll(/has done (\S+)/g), ([, input]) => input!)
      const awaitDone = (inputs: ReadonlyArray<string>) =>
        Command.until(Effect.sync(() => inputs.every((input) => doneInputs().includes(input))))

      // Kill the leader in the middle of a batch. Each task must be reported exactly once.
      const first = inputsOf("first", 100)
      const submitting = yield* Effect.forkChild(submit(first))
      yield* awaitDone(first.slice(0, 15))
      const { text } = yield* Http.request("GET", `${urlOf(1)}/status`)
      const leader = Number(/"leader":"n(\d)"/.exec(text)![1])
      yield* Shell.kill([running[leader - 1]!])
      yield* Fiber.join(submitting)
      yield* awaitDone(first)
      expect(doneInputs().toSorted()).toEqual(first.toSorted())

      // Take a backup, and then finish some more tasks. The restore will undo their events, which the reader
      // has already seen, and later events will get the same ids.
      const backup = `${directory}/pool.backup`
      const survivor = (leader % 3) + 1
      yield* InProcess.run(["backup", backup, "-e", urlOf(survivor)])
      const undone = inputsOf("undone", 10)
      yield* Effect.andThen(submit(undone), awaitDone(undone))

      // Destroy the cluster, and restore the backup on all three nodes. The workers and the reader keep
      // running.
      yield* Shell.kill(running)
      NodeFs.rmSync(`${directory}/data`, { recursive: true })
      const members = nodeNumbers.flatMap((n) => ["--member", `n${n}=${address(peerOffset(n))}`])
      const nowSeconds = Math.floor(Date.now() / 1000)
      const restore = ["restore", backup, "--run-jobs", "--continue-after", `${nowSeconds}`, ...members]
      for (const n of nodeNumbers) {
        const nodeDirectory = `${directory}/data/workers/n${n}`
        yield* InProcess.run([...restore, "--node-id", `n${n}`, "--directory", nodeDirectory])
      }
      yield* startNodes

      // The reader notices that its last event is gone. No worker was ever marked down, and each gets new
      // tasks.
      const later = inputsOf("later", 40)
      yield* Effect.andThen(submit(later), awaitDone(later))
      expect(reader.stdout()).toContain("the feed has changed")
      expect(reader.stdout()).not.toContain("is down")
      for (const worker of workers) expect(worker.stdout()).toContain("working on later-")
    })
)

Command.scenario("the commands of the example's README get a task done, and Ctrl-C stops all nodes", () =>
  Effect.gen(function* () {
    const { base, start } = yield* setUp
    // `main.ts` starts the nodes, the workers ann and bob, and the reader, and prints the output of all of
    // them.
    const main = yield* start("main.ts")
    yield* Effect.gen(function* () {
      yield* awaitStarted(`http://127.0.0.1:${base + httpOffset(1)}`)
      const submitter = yield* start("client.ts", "submit", "a", "b", "c")
      expect(yield* submitter.ended).toBe(0)
      yield* main.waitForOutput(/(ann|bob) has done c/)
    }).pipe(Effect.ensuring(Shell.kill([main], "SIGINT")))
    expect(yield* Ports.taken(portsFrom(base))).toEqual([])
  })
)
