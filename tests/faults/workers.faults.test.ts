/** The programs of examples/workers as processes, through the death of the leader and a restore. */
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

const nodes = [1, 2, 3]
const portsFrom = (base: number) => nodes.flatMap((n) => [base + n, base + 100 + n, base + 200 + n])

const awaitStarted = (url: string) =>
  Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url))

const setUp = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve(portsFrom))
  const start = (file: string, ...args: Array<string>) =>
    Command.startExample(directory, `examples/workers/${file}`, args, { PORT: `${base}` })
  return { at: (offset: number) => `127.0.0.1:${base + offset}`, base, directory, start }
})

Command.scenario("workers carry on through a kill of the leader and a restore, and the reader is told", () =>
  Effect.gen(function* () {
    const { at, directory, start } = yield* setUp
    const urlOf = (n: number) => `http://${at(100 + n)}`
    const startNodes = Effect.tap(
      Effect.forEach(nodes, (n) => start("node.ts", `n${n}`)),
      Effect.forEach(nodes, (n) => awaitStarted(urlOf(n)))
    )
    const running = yield* startNodes
    const workers = yield* Effect.forEach(["ann", "bob", "cy"], (name) => start("client.ts", "work", name))
    const reader = yield* start("client.ts", "feed")

    const inputsOf = (batch: string, count: number) =>
      Array.from({ length: count }, (_, n) => `${batch}-${n}`)
    const submit = (inputs: ReadonlyArray<string>) =>
      Pool.use((pool) => Effect.forEach(inputs, (input) => Effect.delay(pool.Submit({ input }), 40))).pipe(
        Effect.provide(NodeRaft.layerClient(Pool, { endpoints: nodes.map((n) => at(200 + n)) }))
      )
    const done = () => Array.from(reader.stdout().matchAll(/has done (\S+)/g), ([, input]) => input!)
    const awaitDone = (inputs: ReadonlyArray<string>) =>
      Command.until(Effect.sync(() => inputs.every((input) => done().includes(input))))

    const first = inputsOf("first", 100)
    const submitting = yield* Effect.forkChild(submit(first))
    yield* awaitDone(first.slice(0, 15))
    const { text } = yield* Http.request("GET", `${urlOf(1)}/status`)
    const leader = Number(/"leader":"n(\d)"/.exec(text)![1])
    yield* Shell.kill([running[leader - 1]!])
    yield* Fiber.join(submitting)
    yield* awaitDone(first)
    expect(done().toSorted()).toEqual(first.toSorted())

    // The restore undoes these events, and the later ones get their ids.
    const backup = `${directory}/pool.backup`
    yield* InProcess.run(["backup", backup, "-e", urlOf((leader % 3) + 1)])
    const undone = inputsOf("undone", 10)
    yield* Effect.andThen(submit(undone), awaitDone(undone))
    yield* Shell.kill(running)
    NodeFs.rmSync(`${directory}/data`, { recursive: true })
    const members = nodes.flatMap((n) => ["--member", `n${n}=${at(n)}`])
    const common = [backup, "--continue-after", `${Math.floor(Date.now() / 1000)}`, ...members]
    for (const n of nodes)
      yield* InProcess.run([
        "restore",
        ...common,
        "--node-id",
        `n${n}`,
        "--directory",
        `${directory}/data/workers/n${n}`
      ])
    yield* startNodes

    const later = inputsOf("later", 40)
    yield* Effect.andThen(submit(later), awaitDone(later))
    expect(reader.stdout()).toContain("the feed has changed")
    expect(reader.stdout()).not.toContain("is down")
    for (const worker of workers) expect(worker.stdout()).toContain("working on later-")
  })
)

Command.scenario("the commands of the example's README get a task done", () =>
  Effect.gen(function* () {
    const { base, start } = yield* setUp
    const all = yield* start("main.ts")
    yield* Effect.gen(function* () {
      yield* awaitStarted(`http://127.0.0.1:${base + 101}`)
      expect(yield* (yield* start("client.ts", "submit", "a", "b", "c")).ended).toBe(0)
      yield* all.waitForOutput(/(ann|bob) has done c/)
    }).pipe(Effect.ensuring(Shell.kill([all], "SIGINT")))
    expect(yield* Ports.taken(portsFrom(base))).toEqual([])
  })
)
