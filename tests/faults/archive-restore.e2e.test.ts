/**
 * Three processes lose all their data, wait beside their archive, and come back with the setting `restore`.
 */
import * as NodeFs from "node:fs"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import * as ArchivedShop from "../support/fixtures/archive/ArchivedShop.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

interface Application {
  readonly start: (
    place: Serving.NodeSpec,
    given: {
      readonly places: ReadonlyArray<Serving.NodeSpec>
      readonly archive: string
      readonly restore?: string | undefined
    }
  ) => Effect.Effect<Command.Running, Error, Scope.Scope>
  readonly write: (url: string, value: string) => Effect.Effect<unknown, Error>
  /** Some text with all values. */
  readonly read: (url: string, values: ReadonlyArray<string>) => Effect.Effect<string, Error>
}

const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, ...LongTimeouts.clientFlags])

const loseEverythingTwice = Effect.fnUntraced(function* ({ read, start, write }: Application) {
  const places = yield* Serving.nodeSpecs(3)
  const urls = places.map(({ url }) => url)
  const archive = `file:${yield* Command.temporaryDirectory}/archive`
  let nodes: ReadonlyArray<Command.Running> = []
  const restartAll = Effect.fnUntraced(function* (restore?: string) {
    yield* Shell.kill(nodes)
    nodes = yield* Effect.forEach(places, (place) => start(place, { places, archive, restore }))
    for (const url of urls) yield* Http.awaitListening(`${url}/livez`)
  })
  const values: Array<string> = []
  const writeAndLoseAll = Effect.gen(function* () {
    yield* Effect.forEach(urls, Http.awaitReady)
    for (let count = 0; count < 10; count++) {
      values.push(`value-${values.length}-`)
      yield* write(urls[0]!, values.at(-1)!)
    }
    yield* ArchivedShop.awaitArchived(urls)
    yield* Shell.kill(nodes)
    for (const { directory } of places) NodeFs.rmSync(directory, { recursive: true })
  })
  /** Returns the value that the nodes offer for `restore`. */
  const expectWaiting = Effect.fnUntraced(function* (reason: string) {
    const offer = /on all nodes to (\S+) \(/
    for (const [at, url] of urls.entries()) {
      yield* Command.until(Effect.sync(() => offer.test(nodes[at]!.stdout() + nodes[at]!.stderr())))
      const answers = yield* Effect.forEach(["livez", "health", "status"], (path) =>
        Http.request("GET", `${url}/${path}`)
      )
      expect(answers.map(({ status }) => status)).toEqual([200, 503, 200])
      expect(answers[1]!.text).toContain(reason)
      expect(JSON.parse(answers[2]!.text)).toMatchObject({
        clusterId: null,
        bootstrapBlockedReason: expect.stringContaining(reason) as string
      })
      expect((yield* Http.request("GET", `${url}/readyz`)).status).toBe(503)
    }
    const { errorLines } = yield* run("status", "--endpoint", urls[0]!)
    expect(errorLines.join("\n")).toContain(
      `n1: it has no data but is not creating a cluster, because ${reason}`
    )
    return offer.exec(errorLines.join("\n"))![1]!
  })
  const expectRestored = Effect.gen(function* () {
    // The first node stops listening for a moment, between its empty store and the restored one.
    for (const url of urls.toReversed())
      yield* Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url))
    const { text } = yield* Http.request("GET", `${urls[0]}/status`)
    expect(text.match(/"membership":"voter"/g)).toHaveLength(3)
    for (const url of urls) {
      const found = yield* read(url, values)
      expect(values.filter((value) => !found.includes(value))).toEqual([])
    }
  })

  yield* Effect.andThen(restartAll(), writeAndLoseAll)
  yield* restartAll()
  const first = yield* expectWaiting("the archive has a history of this cluster")
  yield* Effect.andThen(restartAll(first), expectRestored)

  yield* Effect.andThen(writeAndLoseAll, restartAll(first))
  const second = yield* expectWaiting("the restore setting has already been used")
  expect(second).not.toBe(first)
  yield* Effect.andThen(restartAll(second), expectRestored)
})

Command.scenario(
  "with the autopilot, the store waits after each loss of all disks, and restore brings back every archived write",
  () =>
    loseEverythingTwice({
      start: ({ flags }, { archive, restore }) =>
        Command.start([
          "serve",
          "--autopilot",
          ...flags,
          "--archive",
          archive,
          ...(restore === undefined ? [] : ["--restore", restore])
        ]),
      write: (url, value) => Http.put(url, value, value),
      read: (url, values) =>
        Effect.map(
          Effect.forEach(values, (key) => Http.request("GET", `${url}/kv/${key}`)),
          (answers) => answers.map(({ status, text }) => (status === 200 ? text : "")).join()
        )
    })
)

Command.scenario("so does a SQL machine, without the autopilot", () =>
  loseEverythingTwice({
    start: ({ directory, httpPort, id }, { archive, places, restore }) =>
      ArchivedShop.start(
        archive,
        {
          nodeId: id,
          members: Object.fromEntries(places.map((each) => [each.id, `127.0.0.1:${each.peerPort}`])),
          directory,
          http: `127.0.0.1:${httpPort}`,
          config: LongTimeouts.config
        },
        restore
      ),
    write: (url, value) =>
      run("sql", "--write", `INSERT INTO orders VALUES ('${value}', 1, '')`, "--endpoint", url),
    read: (url) =>
      Effect.map(run("sql", "SELECT seat FROM orders", "--endpoint", url), ({ outputLines }) =>
        outputLines.join()
      )
  })
)
