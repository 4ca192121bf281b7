/**
 * Tests how a cluster comes back from its archive after all three nodes have lost their data. The nodes are
 * real processes, and the archive is a directory.
 *
 * Empty nodes must not create a new cluster if the archive has data of theirs. They wait, and print a value
 * for the setting `restore`. Restarted with that value, they restore the archived state. A value works only
 * once, so after a second loss they wait again.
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
import * as Programs from "../support/Programs.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

/** The program under test: how to start one of its nodes, and how to write and read through a node's URL. */
interface Application {
  readonly start: (
    spec: Serving.NodeSpec,
    given: {
      readonly specs: ReadonlyArray<Serving.NodeSpec>
      readonly archive: string
      readonly restore?: string | undefined
    }
  ) => Effect.Effect<Command.Running, Error, Scope.Scope>
  readonly write: (url: string, value: string) => Effect.Effect<unknown, Error>
  /** Returns a text that contains each of `values` that the cluster has. */
  readonly read: (url: string, values: ReadonlyArray<string>) => Effect.Effect<string, Error>
}

/** Runs a subcommand of the CLI that calls the cluster. */
const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, ...LongTimeouts.clientFlags])

/** Finds the value that a waiting node offers for `restore`, in its log or in the output of `status`. */
const restoreOffer = /on all nodes to (\S+) \(/

/** The body of both tests. */
const loseEverythingTwice = Effect.fnUntraced(function* ({ read, start, write }: Application) {
  const specs = yield* Serving.nodeSpecs(3)
  const urls = specs.map(({ url }) => url)
  const archive = `file:${yield* Command.temporaryDirectory}`
  /** The current processes, in the order of `specs`. */
  let nodes: ReadonlyArray<Command.Running> = []
  /** Kills the processes that still run, and starts three new ones with this value for `restore`. */
  const restartAll = Effect.fnUntraced(function* (restore?: string) {
    yield* Shell.kill(nodes)
    nodes = yield* Effect.forEach(specs, (spec) => start(spec, { specs, archive, restore }))
    for (const url of urls) yield* Http.awaitListening(`${url}/livez`)
  })

  /** All values written so far. Each ends with a dash, so that none is a part of another. */
  const values: Array<string> = []
  /** Writes ten values, waits until they are archived, kills the nodes, and deletes their directories. */
  const writeAndLoseAll = Effect.gen(function* () {
    yield* Effect.forEach(urls, Http.awaitReady)
    for (let count = 0; count < 10; count++) {
      values.push(`value-${values.length}-`)
      yield* write(urls[0]!, values.at(-1)!)
    }
    yield* ArchivedShop.awaitArchived(urls)
    yield* Shell.kill(nodes)
    for (const { directory } of specs) NodeFs.rmSync(directory, { recursive: true })
  })

  /**
   * Asserts that each node is alive but creates no cluster, and gives `reason` for that. Returns the value
   * that the nodes offer for `restore`.
   */
  const expectWaiting = Effect.fnUntraced(function* (reason: string) {
    for (const [index, url] of urls.entries()) {
      const node = nodes[index]!
      yield* Command.until(Effect.sync(() => restoreOffer.test(node.stdout() + node.stderr())))
      const liveness = yield* Http.request("GET", `${url}/livez`)
      const health = yield* Http.request("GET", `${url}/health`)
      const nodeStatus = yield* Http.request("GET", `${url}/status`)
      expect([liveness.status, health.status, nodeStatus.status]).toEqual([200, 503, 200])
      expect(health.text).toContain(reason)
      expect(JSON.parse(nodeStatus.text)).toMatchObject({
        clusterId: null,
        bootstrapBlockedReason: expect.stringContaining(reason) as string
      })
      expect((yield* Http.request("GET", `${url}/readyz`)).status).toBe(503)
    }
    const { errorLines } = yield* run("status", "--endpoint", urls[0]!)
    expect(errorLines.join("\n")).toContain(
      `n1: it has no data but is not creating a cluster, because ${reason}`
    )
    return restoreOffer.exec(errorLines.join("\n"))![1]!
  })

  /** Waits until all nodes are ready, and asserts that all are voters and return every value. */
  const expectRestored = Effect.gen(function* () {
    // The first node stops listening for a moment, while it replaces its empty store with the restored one.
    // So it is asked last.
    for (const url of urls.toReversed())
      yield* Effect.andThen(Http.awaitListening(`${url}/livez`), Http.awaitReady(url))
    const { text } = yield* Http.request("GET", `${urls[0]}/status`)
    expect(text.match(/"membership":"voter"/g)).toHaveLength(3)
    for (const url of urls) {
      const found = yield* read(url, values)
      expect(values.filter((value) => !found.includes(value))).toEqual([])
    }
  })

  // After the first loss, the nodes wait until they are restarted with the value that they offer.
  yield* Effect.andThen(restartAll(), writeAndLoseAll)
  yield* restartAll()
  const firstOffer = yield* expectWaiting("the archive has a history of this cluster")
  yield* Effect.andThen(restartAll(firstOffer), expectRestored)

  // After the second loss, the first value is still set, but the nodes demand a new one.
  yield* Effect.andThen(writeAndLoseAll, restartAll(firstOffer))
  const secondOffer = yield* expectWaiting("the restore setting has already been used")
  expect(secondOffer).not.toBe(firstOffer)
  yield* Effect.andThen(restartAll(secondOffer), expectRestored)
})

Command.scenario(
  "a key-value store with the autopilot waits after each loss of all disks, and restore brings back every archived write",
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
      // Each value is its own key.
      write: (url, value) => Http.put(url, value, value),
      read: (url, values) =>
        Effect.map(
          Effect.forEach(values, (key) => Http.request("GET", `${url}/kv/${key}`)),
          (answers) => answers.map(({ status, text }) => (status === 200 ? text : "")).join()
        )
    })
)

Command.scenario(
  "a SQL machine without the autopilot waits after each loss of all disks, and restore brings back every archived write",
  () =>
    Effect.flatMap(Programs.bundle(ArchivedShop.program), (program) =>
      loseEverythingTwice({
        start: ({ directory, httpPort, id }, { archive, specs, restore }) => {
          const members = Object.fromEntries(specs.map((each) => [each.id, `127.0.0.1:${each.peerPort}`]))
          const http = `127.0.0.1:${httpPort}`
          const options = JSON.stringify({
            nodeId: id,
            members,
            directory,
            http,
            config: LongTimeouts.config
          })
          return Command.start([archive, options, ...(restore === undefined ? [] : [restore])], "", {
            program
          })
        },
        // Each value is the seat of one order in the shop.
        write: (url, value) =>
          run("sql", "--write", `INSERT INTO orders VALUES ('${value}', 1, '')`, "--endpoint", url),
        read: (url) =>
          Effect.map(run("sql", "SELECT seat FROM orders", "--endpoint", url), ({ outputLines }) =>
            outputLines.join()
          )
      })
    )
)
