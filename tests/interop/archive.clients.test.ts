/** The archive on a real S3 server, SeaweedFS. It is one test, because the server is slow to start. */
import * as NodeFs from "node:fs"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as StoreContract from "../../packages/archive/test/support/StoreContract.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"
import * as ArchivedShop from "../support/fixtures/archive/ArchivedShop.ts"
import { Shop } from "../support/fixtures/rollout/Shop.ts"
import * as S3 from "./S3.ts"

/**
 * A bucket keeps the contract of a store, and with a wrong key `serve` will not create a cluster, and does
 * not print the key.
 */
const checkStore = Effect.fnUntraced(function* (toUrl: (prefix: string) => string) {
  for (const [at, [, check]] of StoreContract.cases.entries())
    yield* check(yield* ObjectStore.open(toUrl(`case-${at}`)))

  const [place] = yield* Serving.nodeSpecs(1)
  const { stderr } = yield* Serving.serveWith(place!, ["--archive", toUrl("kv")], {
    env: { AWS_SECRET_ACCESS_KEY: "wrong-secret" }
  })
  yield* Command.until(Effect.sync(() => /is not creating a cluster.*SignatureDoesNotMatch/.test(stderr())))
  expect(stderr()).not.toMatch(/wrong-secret|test-id/)
}, Effect.scoped)

Command.scenario(
  "after killed leaders, an outage of S3 and the loss of all disks, only the last writes are missing",
  () =>
    Effect.gen(function* () {
      const { server, toUrl } = yield* S3.start
      yield* checkStore(toUrl)
      const { address, directory, untilReady, url } = yield* Examples.install([])
      const numbers = [1, 2, 3]
      const urls = numbers.map(url)
      const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
      const start = (n: number) =>
        ArchivedShop.start(toUrl("shop"), {
          nodeId: `n${n}`,
          members,
          directory: `${directory}/n${n}`,
          http: address(100 + n),
          clients: address(200 + n),
          config: { electionTimeout: 2000 }
        }).pipe(Effect.tap(untilReady(n)))
      const startAll = Effect.forEach(numbers, start, { concurrency: "unbounded" })
      const connect = Effect.suspend(() => {
        const client = NodeRaft.layerClient(Shop, {
          endpoints: numbers.map((n) => address(200 + n)),
          timeout: "1 minute"
        })
        return Effect.map(Layer.build(client), Context.get(Shop))
      })
      const nodes = yield* startAll
      yield* ArchivedShop.awaitArchived(urls)

      const orders: Array<{ readonly receipt: string; readonly acknowledgedMillis: number }> = []
      const load = Effect.gen(function* () {
        const { Buy } = yield* connect
        const buy = (seat: string) =>
          Effect.map(Buy({ seat }), ({ receipt }) => orders.push({ receipt, acknowledgedMillis: Date.now() }))
        yield* Effect.forEach(
          ["A", "B", "C", "D"],
          (seat) => Effect.forever(Effect.delay(buy(seat), "10 millis")),
          { concurrency: "unbounded" }
        )
      })
      const awaitOrders = Effect.suspend(() => {
        const count = orders.length + 300
        return Command.until(Effect.sync(() => orders.length >= count))
      })
      const killLeader = Effect.gen(function* () {
        const at = yield* ArchivedShop.awaitLeader(urls, () => true)
        yield* Shell.kill([nodes[at]!])
        nodes[at] = yield* start(at + 1)
        yield* awaitOrders
      })
      const faults = Effect.gen(function* () {
        yield* awaitOrders
        yield* killLeader
        server.kill("SIGSTOP")
        yield* awaitOrders
        yield* killLeader
        server.kill("SIGCONT")
        const resumedMillis = Date.now()
        yield* awaitOrders
        yield* ArchivedShop.awaitLeader(urls, (lagMillis) => lagMillis < (Date.now() - resumedMillis) / 2)
        yield* awaitOrders
        const lostMillis = Date.now()
        yield* Shell.kill(nodes)
        return { lostMillis, resumedMillis }
      })
      // The load ends only if a call fails.
      const { lostMillis, resumedMillis } = yield* Effect.raceFirst(
        faults,
        Effect.andThen(Effect.scoped(load), Effect.never)
      )
      for (const nodeId of Object.keys(members)) NodeFs.rmSync(`${directory}/${nodeId}`, { recursive: true })

      const run = (...args: Array<string>) =>
        Effect.map(Command.run(args), ({ code, stderr }) => expect(code, stderr).toBe(0))
      const file = `${directory}/latest.backup`
      yield* run("archive", "export", toUrl("shop"), file, "--at=latest")
      const flags = [
        `--continue-after=${Math.floor(Date.now() / 1000)}`,
        ...numbers.map((n) => `--member=n${n}=${address(n)}`)
      ]
      for (const n of numbers)
        yield* run("restore", file, `--directory=${directory}/n${n}`, `--node-id=n${n}`, ...flags)
      yield* startAll

      const rows = JSON.parse(yield* (yield* connect).Dump()) as Array<{ receipt: string }>
      const restored = new Set(rows.map(({ receipt }) => receipt))
      const missing = orders.filter(({ receipt }) => !restored.has(receipt))
      const oldestMillis = missing[0]?.acknowledgedMillis ?? lostMillis
      yield* Console.log(
        `The restored cluster lacks ${missing.length} of ${orders.length} acknowledged writes; the oldest was ${lostMillis - oldestMillis} ms old`
      )
      expect(restored.size).toBe(rows.length)
      expect(missing.filter(({ acknowledgedMillis }) => acknowledgedMillis <= resumedMillis)).toEqual([])
    })
)
