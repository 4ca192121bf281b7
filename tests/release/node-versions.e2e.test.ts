/**
 * Three processes change their version of Node as docs/guides/operate/change-the-node-version.md says, and
 * follow the messages of nodes that stop.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { scale } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import { current, install, oldest, previous } from "./NodeVersions.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

const program = NodePath.resolve(import.meta.dirname, "node-versions/node.ts")
const all = [0, 1, 2]

const startCluster = Effect.fnUntraced(function* (first: string) {
  const places = yield* Serving.nodeSpecs(3)
  const root = yield* Command.temporaryDirectory
  const archive = `file:${root}/archive`
  const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const nodes: Array<Command.Running> = []
  const binaries = new Map<string, string>()
  for (const version of [oldest, previous, current]) binaries.set(version, yield* install(version))

  const launch = Effect.fnUntraced(function* (at: number, version: string, place: object = { members }) {
    const { directory, httpPort, id } = places[at]!
    const config = { electionTimeout: "2 seconds", requestTimeout: "30 seconds" }
    const options = JSON.stringify({ nodeId: id, directory, config, http: `127.0.0.1:${httpPort}`, ...place })
    const env = { NODE_COMPILE_CACHE: Command.compileCache }
    nodes[at] = yield* Command.start([archive, options], "", { program, env, node: binaries.get(version)! })
  })
  const awaitReady = (at: number) =>
    Effect.raceFirst(
      Effect.andThen(Http.awaitListening(places[at]!.url), Http.awaitReady(places[at]!.url)),
      Effect.andThen(nodes[at]!.ended, Effect.die(`${places[at]!.id} has stopped`))
    )
  const start = (some: ReadonlyArray<number>, version: string) =>
    Effect.forEach(some, (at) => Effect.flatMap(launch(at, version), () => awaitReady(at)), {
      concurrency: "unbounded"
    })
  const stop = (some: ReadonlyArray<number>) =>
    Effect.suspend(() =>
      Shell.kill(
        some.map((at) => nodes[at]!),
        "SIGTERM"
      )
    )
  const restart = (some: ReadonlyArray<number>, version: string) =>
    Effect.andThen(stop(some), start(some, version))

  /** One attempt, which must succeed. */
  const call = (at: number, name: string, payload: object = {}) =>
    Effect.promise(async () => {
      const request = {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ name, payload })
      }
      const reply = (await (await fetch(`${places[at]!.url}/call`, request)).json()) as {
        value: string | number
      }
      expect(reply).toMatchObject({ isError: false })
      return reply.value
    })
  const run = Effect.fnUntraced(function* (args: ReadonlyArray<string>, version: string = current) {
    const { code, stderr, stdout } = yield* Command.run(args, "", { node: binaries.get(version)! })
    expect(code, stderr).toBe(0)
    return stdout
  })
  const operate = (...args: ReadonlyArray<string>) =>
    run([...args, "--endpoint", places.map(({ url }) => url).join()])

  let exports = 0
  /** Exports `latest` with that version of Node, and returns the first value of a query on the result. */
  const queryArchive = Effect.fnUntraced(function* (version: string, text: string) {
    yield* Command.until(
      Effect.map(operate("status"), (status) => status.includes("all writes are archived"))
    )
    const backup = `${root}/${++exports}.backup`
    yield* run(["archive", "export", archive, backup, "--at", "latest"], version)
    yield* run(["inspect", backup, "--sqlite", `${backup}.db`])
    const db = new DatabaseSync(`${backup}.db`)
    const [value] = Object.values(db.prepare(text).get()!)
    db.close()
    return value
  })

  /** Waits until a node has stopped by itself, and returns its message. */
  const awaitFailure = Effect.fnUntraced(function* (at: number, code: number) {
    const { ended, stderr, stdout } = nodes[at]!
    expect(yield* ended).toBe(code)
    expect(stdout() + stderr()).not.toMatch(/^\s+at /m)
    return /stops: (.*)/.exec(stdout())![1]!
  })
  const expectHeld = (held: string) =>
    Effect.forEach(all, (at) => Effect.map(call(at, "Held"), (found) => expect(found).toBe(held)))

  yield* start(all, first)
  return {
    places,
    members,
    nodes,
    launch,
    awaitReady,
    start,
    stop,
    restart,
    call,
    operate,
    queryArchive,
    awaitFailure,
    expectHeld
  }
})

/** `TEST_SCALE=2` is the long form. */
const route = scale > 1 ? [previous, current, previous, oldest] : [current, oldest]

Command.scenario(
  `under writes, one node at a time goes from ${oldest} to ${route.join(" to ")}, and no call fails`,
  () =>
    Effect.gen(function* () {
      const { call, operate, queryArchive, restart } = yield* startCluster(oldest)
      let acknowledged = 0
      for (const version of route)
        for (const at of all) {
          let isWriting = true
          const write = (other: number) =>
            Effect.repeat(
              Effect.map(Effect.delay(call(other, "Pay"), 20), () => acknowledged++),
              { while: () => isWriting }
            )
          const writers = yield* Effect.forkChild(
            Effect.forEach(all.toSpliced(at, 1), write, { concurrency: 2 })
          )
          yield* restart([at], version)
          const status = yield* operate("status")
          isWriting = false
          yield* Fiber.join(writers)

          // The versions are shown only while they differ.
          expect(status.includes(`(Node.js ${version})`)).toBe(at < 2)
          for (const each of all) expect(yield* call(each, "Payments")).toBe(acknowledged)
          if (scale > 1 || at !== 1)
            expect(yield* queryArchive(version, "SELECT count(*) FROM payments")).toBe(acknowledged)
        }
    })
)

Command.scenario(
  "SQL that differs halts a rollout, and the steps in the message finish it with nothing lost",
  () =>
    Effect.gen(function* () {
      const { awaitFailure, call, expectHeld, operate, queryArchive, restart, start } =
        yield* startCluster(previous)
      for (const at of [0, 1]) yield* restart([at], current)
      yield* operate("transfer", "--to", "n3")
      const ann = yield* call(2, "Draw", { holder: "ann" })

      for (const at of [0, 1]) {
        const message = yield* awaitFailure(at, 1)
        expect(message).toMatch(
          /the command Draw at index \d+, the statement "UPDATE seats SET holder = \? WHERE/
        )
        yield* start([at], /\(2\) Start this node on its directory with Node\.js (.*?),/.exec(message)![1]!)
      }
      yield* expectHeld(`ann,${ann},0`)

      yield* restart(all, current)
      const bob = yield* call(0, "Draw", { holder: "bob" })
      yield* expectHeld(`ann,${ann},0 bob,${bob},0`)
      expect(yield* queryArchive(current, "SELECT id FROM seats WHERE holder = 'ann'")).toBe(ann)
    })
)

Command.scenario(
  "a leader with a flipped bit in an index stops alone, and the steps in its message replace it",
  () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster(current)
      const { call, members, operate, places } = cluster
      const seat = yield* call(0, "Draw", { holder: "bernard" })
      yield* cluster.expectHeld(`bernard,${seat},0`)
      yield* cluster.stop([0])
      const { directory, id } = places[0]!
      const path = NodePath.join(directory, "state.0.db")
      const bytes = NodeFs.readFileSync(path)
      // In the index, the holder is followed by the id.
      bytes[
        bytes.indexOf(Buffer.from([...Buffer.from("bernard"), Number(seat) >> 8, Number(seat) & 255])) + 6
      ]! ^= 1
      NodeFs.writeFileSync(path, bytes)
      yield* cluster.start([0], current)
      yield* operate("transfer", "--to", id)
      yield* call(1, "Visit", { holder: "bernard" })

      expect(yield* cluster.awaitFailure(0, 5)).toMatch(
        /a majority.*\(3\).*directory aside.*\(4\).*member add.*\(5\).*"check its rows"/
      )
      NodeFs.renameSync(directory, `${directory}.damaged`)
      yield* cluster.launch(0, current)
      yield* operate("member", "add", `${id}=${members[id]}`)
      yield* cluster.awaitReady(0)
      expect(cluster.nodes[1]!.stdout()).toMatch(/the command Visit .* check its rows/)

      yield* cluster.expectHeld(`bernard,${seat},1`)
      expect(yield* cluster.queryArchive(current, "SELECT sum(visits) FROM seats")).toBe(1)
    })
)
