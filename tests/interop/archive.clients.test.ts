/**
 * Tests the _archive_, the bucket to which a cluster continuously uploads its backups and its log, on a real
 * S3 server, SeaweedFS. The nodes are real processes. They run a small ticket shop, in which each order gets
 * a unique receipt.
 *
 * All checks are in one test, because the server is slow to start.
 */
import * as NodeFs from "node:fs"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Caller from "@effect-raft/core/Caller"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as StoreContract from "../../packages/archive/test/support/StoreContract.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"
import * as ArchivedShop from "../support/fixtures/archive/ArchivedShop.ts"
import { Shop } from "../support/fixtures/rollout/Shop.ts"
import * as S3 from "./S3.ts"

/** Makes the URL for a prefix in the server's bucket. */
type ToUrl = (prefix: string) => string

/** Runs the cases that every `ObjectStore` must pass, each under an empty prefix. */
const checkObjectStoreContract = Effect.fnUntraced(function* (toUrl: ToUrl) {
  for (const [index, [, runCase]] of StoreContract.cases.entries())
    yield* runCase(yield* ObjectStore.open(toUrl(`case-${index}`)))
}, Effect.scoped)

/** With a wrong secret key, a node does not create a cluster. It logs why, but not its credentials. */
const checkWrongCredentials = Effect.fnUntraced(function* (toUrl: ToUrl) {
  const [spec] = yield* Serving.nodeSpecs(1)
  const { stderr } = yield* Serving.serveWith(spec!, ["--archive", toUrl("kv")], {
    env: { AWS_SECRET_ACCESS_KEY: "wrong-secret" }
  })
  yield* Command.until(Effect.sync(() => /is not creating a cluster.*SignatureDoesNotMatch/.test(stderr())))
  // "test-id" is the access key id that `S3.start` has put into the environment.
  expect(stderr()).not.toMatch(/wrong-secret|test-id/)
}, Effect.scoped)

/** Runs the `effect-raft` CLI, and expects it to succeed. */
const runCli = (...args: Array<string>) =>
  Effect.map(Command.run(args), ({ code, stderr }) => expect(code, stderr).toBe(0))

const nodeNumbers = [1, 2, 3]

/** How many orders must be acknowledged between one fault and the next. */
const ordersBetweenFaults = scaled(100)

Command.scenario(
  "after killed leaders, an outage of S3 and the loss of all disks, a restore has every write up to the outage's end",
  () =>
    Effect.gen(function* () {
      const { server, toUrl } = yield* S3.start
      yield* checkObjectStoreContract(toUrl)
      yield* checkWrongCredentials(toUrl)

      // Start the cluster. `Examples.install([])` only provides a directory and a range of free ports, and
      // `address` takes an offset into that range.
      const { address, directory, untilReady, url } = yield* Examples.install([])
      const urls = nodeNumbers.map(url)
      const members = Object.fromEntries(nodeNumbers.map((n) => [`n${n}`, address(n)]))
      const startNode = (n: number) =>
        ArchivedShop.start(toUrl("shop"), {
          nodeId: `n${n}`,
          members,
          directory: `${directory}/n${n}`,
          http: address(100 + n),
          clients: address(200 + n),
          config: { electionTimeout: 2000 }
        }).pipe(Effect.tap(untilReady(n)))
      const startAll = Effect.forEach(nodeNumbers, startNode, { concurrency: "unbounded" })
      const connect = Effect.suspend(() => {
        const client = NodeRaft.layerClient(Shop, {
          endpoints: nodeNumbers.map((n) => address(200 + n)),
          timeout: "1 minute"
        })
        return Effect.map(Layer.build(client), Context.get(Shop))
      })
      const nodes = yield* startAll
      yield* ArchivedShop.awaitArchived(urls)

      // Four customers keep ordering while the faults happen.
      const orders: Array<{ readonly receipt: string; readonly acknowledgedMillis: number }> = []
      const keepOrdering = Effect.gen(function* () {
        const { Buy } = yield* connect
        const buy = (seat: string) =>
          Effect.map(Buy({ seat }), ({ receipt }) => orders.push({ receipt, acknowledgedMillis: Date.now() }))
        yield* Effect.forEach(
          ["A", "B", "C", "D"],
          (seat) => Effect.forever(Effect.delay(buy(seat), "10 millis")),
          { concurrency: "unbounded" }
        )
      }).pipe(Caller.asServer)
      const awaitMoreOrders = Effect.suspend(() => {
        const wanted = orders.length + ordersBetweenFaults
        return Command.until(Effect.sync(() => orders.length >= wanted))
      })
      const killAndRestartLeader = Effect.gen(function* () {
        // `awaitLeader` waits for a leader whose _lag_ is accepted, which here is any. The lag is the age of
        // the oldest write that is not in the archive yet.
        const leaderIndex = yield* ArchivedShop.awaitLeader(urls, () => true)
        yield* Shell.kill([nodes[leaderIndex]!])
        nodes[leaderIndex] = yield* startNode(leaderIndex + 1)
        yield* awaitMoreOrders
      })
      const injectFaults = Effect.gen(function* () {
        yield* awaitMoreOrders
        yield* killAndRestartLeader

        // Pause S3, and kill another leader during that outage.
        server.kill("SIGSTOP")
        yield* awaitMoreOrders
        yield* killAndRestartLeader
        server.kill("SIGCONT")
        const outageEndMillis = Date.now()

        // Wait until the archive has caught up to a time well after the outage. Then kill all nodes.
        yield* awaitMoreOrders
        yield* ArchivedShop.awaitLeader(urls, (lagMillis) => lagMillis < (Date.now() - outageEndMillis) / 2)
        yield* awaitMoreOrders
        const lossMillis = Date.now()
        yield* Shell.kill(nodes)
        return { lossMillis, outageEndMillis }
      })
      // The customers can end this race only by failing, so a failed order fails the test.
      const { lossMillis, outageEndMillis } = yield* Effect.raceFirst(
        injectFaults,
        Effect.andThen(Effect.scoped(keepOrdering), Effect.never)
      )

      // Lose all disks, and restore the cluster from the archive.
      for (const nodeId of Object.keys(members)) NodeFs.rmSync(`${directory}/${nodeId}`, { recursive: true })
      const backupFile = `${directory}/latest.backup`
      yield* runCli("archive", "export", toUrl("shop"), backupFile, "--at=latest")
      // These flags must be the same for all nodes. `--continue-after` is the current time in seconds.
      const sharedFlags = [
        `--continue-after=${Math.floor(Date.now() / 1000)}`,
        ...nodeNumbers.map((n) => `--member=n${n}=${address(n)}`)
      ]
      for (const n of nodeNumbers)
        yield* runCli(
          "restore",
          backupFile,
          "--run-jobs",
          `--directory=${directory}/n${n}`,
          `--node-id=n${n}`,
          ...sharedFlags
        )
      yield* startAll

      // Compare the restored orders with the acknowledged ones. The latest may be missing, because the leader
      // acknowledges a write without waiting for its upload.
      const shop = yield* connect
      const rows = JSON.parse(yield* Caller.asServer(shop.Dump())) as Array<{ receipt: string }>
      const restoredReceipts = new Set(rows.map(({ receipt }) => receipt))
      const missing = orders.filter(({ receipt }) => !restoredReceipts.has(receipt))
      const oldestMissingMillis = missing[0]?.acknowledgedMillis ?? lossMillis
      yield* Console.log(
        `The restored cluster lacks ${missing.length} of ${orders.length} acknowledged writes; the oldest was ${lossMillis - oldestMissingMillis} ms old`
      )
      // No order has been restored twice.
      expect(restoredReceipts.size).toBe(rows.length)
      expect(missing.filter(({ acknowledgedMillis }) => acknowledgedMillis <= outageEndMillis)).toEqual([])
    })
)
