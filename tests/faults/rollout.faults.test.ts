/**
 * Tests that a SQL machine can be deployed like a web server: one node after another, under traffic, forwards
 * and back. The three nodes are real processes. They run the releases of a ticket shop that
 * `support/fixtures/rollout/Releases.ts` describes.
 *
 * Four customers buy seats all the time: one at the web server of each node, and one through a _native
 * client_, which uses the library's own protocol over TCP. A customer never retries, so a single failed call
 * fails the test. In the end, each node must have exactly the orders that the customers were told about.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Caller from "@effect-raft/core/Caller"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Semaphore from "effect/Semaphore"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"
import * as Releases from "../support/fixtures/rollout/Releases.ts"
import { Shop } from "../support/fixtures/rollout/Shop.ts"

const nodeNumbers = [1, 2, 3]

/** The row that the table `orders` must have for a purchase, once it has the columns of the third release. */
interface Order {
  readonly seat: string
  readonly price: number
  readonly receipt: string
  readonly note: string | null
  readonly prints: number
}

/**
 * Sends a GET, or a POST if there is `json`. Asserts that it succeeds, and returns the body of the response.
 */
const request = (url: string, json?: object) =>
  Effect.promise(async () => {
    const headers = { "content-type": "application/json" }
    const response = await fetch(url, json && { method: "POST", headers, body: JSON.stringify(json) })
    const text = await response.text()
    expect(response.ok, `${url} answered ${response.status} ${text}`).toBe(true)
    return text
  })

/**
 * Buys a seat at a web server, checks that the seat has exactly one order, and returns that order. If the
 * server runs the third release, this also uses what is new there: it attaches a note, and prints the
 * ticket.
 */
const buyOnWeb = Effect.fnUntraced(function* (url: string, release: Releases.Release, seat: string) {
  const isThird = release === Releases.third
  const note = isThird ? `note of ${seat}` : null
  const reply = yield* request(`${url}/shop/Buy`, isThird ? { seat, note } : { seat })
  if (isThird) yield* request(`${url}/shop/Print`, { seat })
  expect(yield* request(`${url}/shop/Count?seat=${seat}`)).toBe("1")
  return { ...(JSON.parse(reply) as Pick<Order, "price" | "receipt">), seat, note, prints: isThird ? 1 : 0 }
})

/** Like `buyOnWeb`, but through a native client, which knows only the first release. */
const buyNatively = Effect.fnUntraced(function* (shop: Shop["Service"], seat: string) {
  const reply = yield* shop.Buy({ seat })
  expect(yield* shop.Count({ seat })).toBe(1)
  return { ...reply, seat, note: null, prints: 0 }
}, Caller.asServer)

/**
 * A customer who buys one new seat after another, and records the orders. The customer is paused at first.
 */
const makeCustomer = (name: string) => {
  type Buy = (seat: string) => Effect.Effect<Order, Error>
  const orders: Array<Order> = []
  const withPermit = Semaphore.makeUnsafe(1).withPermits(1)
  /** How the customer buys a seat, or `undefined` while the customer is paused. */
  let buy: Buy | undefined
  const buyNext = Effect.gen(function* () {
    if (buy !== undefined) orders.push(yield* buy(`${name}-${orders.length}`))
  })
  return {
    orders,
    /** Keeps buying, and ends only if a purchase fails. */
    run: Effect.forever(Effect.delay(withPermit(buyNext), "40 millis")),
    resume: (next: Buy) =>
      Effect.sync(() => {
        buy = next
      }),
    /** Waits for the purchase in progress and starts no more, as a load balancer drains a server. */
    pause: withPermit(
      Effect.sync(() => {
        buy = undefined
      })
    ),
    /**
     * Waits for two more orders, unless the customer is paused. The first may already be under way, so only
     * the second has certainly begun after this call.
     */
    awaitOrders: Effect.suspend(() => {
      const goal = orders.length + 2
      return Command.until(Effect.sync(() => buy === undefined || orders.length >= goal))
    })
  }
}

/** Prepares three nodes, each with a customer for its web server. A node starts with its first `deploy`. */
const makeCluster = Effect.gen(function* () {
  // This copies no example. It only provides free ports, and a directory in which the releases can run.
  const { address, directory, start, untilReady, url } = yield* Examples.install([])
  const members = Object.fromEntries(nodeNumbers.map((n) => [`n${n}`, address(n)]))

  const makeNode = (n: number) => {
    const nodeId = `n${n}`
    const addresses = { http: address(100 + n), clients: address(200 + n) }
    const options = { nodeId, members, directory: nodeId, ...addresses }
    const webUrl = `http://${address(300 + n)}`
    const sourceDirectory = NodePath.join(directory, `src${n}`)
    NodeFs.mkdirSync(sourceDirectory)
    const customer = makeCustomer(nodeId)
    let running: Command.Running | undefined

    /** Pauses the customer, stops the node if it runs, and starts the release, without waiting for it. */
    const restart = Effect.fnUntraced(function* (release: Releases.Release) {
      yield* customer.pause
      if (running !== undefined) {
        running.kill("SIGTERM")
        yield* running.ended
      }
      NodeFs.writeFileSync(NodePath.join(sourceDirectory, "Shop.ts"), release.shop)
      NodeFs.writeFileSync(NodePath.join(sourceDirectory, "node.ts"), release.node)
      running = yield* start(`src${n}/node.ts`, new URL(webUrl).port, JSON.stringify(options))
      return running
    })
    /** Restarts the node with a release that must become ready, and then lets the customer continue. */
    const deploy = Effect.fnUntraced(function* (release: Releases.Release) {
      const { ended } = yield* restart(release)
      const ready = Effect.andThen(untilReady(n), Http.awaitListening(webUrl))
      expect(yield* Effect.raceFirst(Effect.as(ready, "ready"), ended)).toBe("ready")
      yield* customer.resume((seat) => buyOnWeb(webUrl, release, seat))
    })
    const kill = Effect.sync(() => running?.kill("SIGKILL"))
    return {
      customer,
      deploy,
      kill,
      endpoint: addresses.clients,
      restart,
      status: request(`${url(n)}/status`)
    }
  }
  return nodeNumbers.map(makeNode)
})

/** Returns a native client, which has the API of the first release. */
const connect = (endpoints: ReadonlyArray<string>) =>
  Effect.map(Layer.build(NodeRaft.layerClient(Shop, { endpoints, timeout: "1 minute" })), Context.get(Shop))

Command.scenario("rolling deployments, a rollback and broken releases fail no call and lose no data", () =>
  Effect.gen(function* () {
    // Start the first release and the customers.
    const nodes = yield* makeCluster
    yield* Effect.forEach(nodes, (node) => node.deploy(Releases.first), { concurrency: "unbounded" })
    const shop = yield* connect(nodes.map(({ endpoint }) => endpoint))
    const native = makeCustomer("native")
    yield* native.resume((seat) => buyNatively(shop, seat))

    const customers = [native, ...nodes.map(({ customer }) => customer)]
    const traffic = Effect.forEach(customers, ({ run }) => run, { concurrency: "unbounded" })
    const awaitOrders = Effect.forEach(customers, (each) => each.awaitOrders, { concurrency: "unbounded" })
    /** Deploys to one node after another, and checks after each that all customers are served. */
    const rollOut = (release: Releases.Release) =>
      Effect.forEach(nodes, (node) => Effect.andThen(node.deploy(release), awaitOrders))
    /** The only node that gets the broken releases. */
    const canary = nodes[0]!
    /**
     * Starts a broken release on the canary, and returns its output. The process must end with this exit code
     * or signal, without printing a stack trace, and the other nodes must keep serving.
     */
    const deployBroken = Effect.fnUntraced(function* (release: Releases.Release, exit: number | string) {
      const { ended, stderr, stdout } = yield* canary.restart(release)
      expect(yield* ended, stdout() + stderr()).toBe(exit)
      yield* awaitOrders
      const output = stdout() + stderr()
      expect(output).not.toMatch(/^\s+at /m)
      return output
    })

    const deployments = Effect.gen(function* () {
      // The second release raises the price from 10 to 12.
      yield* awaitOrders
      expect(native.orders.at(-1)!.price).toBe(10)
      yield* rollOut(Releases.second)
      expect(native.orders.at(-1)!.price).toBe(12)

      // The third release has a migration. Roll it out, back, and out again.
      yield* rollOut(Releases.third)
      yield* rollOut(Releases.second)
      yield* rollOut(Releases.third)

      // Try each broken release, and then return the canary to the third.
      expect(yield* deployBroken(Releases.failingMigration, 1)).toMatch(/migration 3.*UNIQUE constraint/)
      expect(yield* deployBroken(Releases.editedMigration, 1)).toContain("migration 2")
      yield* deployBroken(Releases.crashing, "SIGKILL")
      yield* canary.deploy(Releases.third)
      yield* awaitOrders
      for (const { pause } of customers) yield* pause
    })
    // The traffic ends only if a call fails.
    yield* Effect.raceFirst(deployments, traffic)

    // Crash all nodes, and return to the first release. It has another price, and knows neither the notes nor
    // `Print`, but its replay of the log must produce the same rows.
    for (const { kill } of nodes) yield* kill
    yield* Effect.forEach(nodes, (node) => node.deploy(Releases.first), { concurrency: "unbounded" })

    // Each node has every order as it was acknowledged. `Dump` sorts the orders by seat.
    const orders = customers.flatMap((each) => each.orders).toSorted((a, b) => (a.seat < b.seat ? -1 : 1))
    for (const { endpoint, status } of nodes) {
      const { Dump } = yield* connect([endpoint])
      expect(JSON.parse(yield* Caller.asServer(Dump()))).toEqual(orders)
      // The first release lists one migration. The third release and the crashing one have each added
      // another.
      expect(JSON.parse(yield* status)).toMatchObject({
        machines: [{ migrations: { applied: 3, listed: 1 } }]
      })
    }
    yield* Console.log(
      `${orders.length} orders, ${orders.filter(({ note }) => note !== null).length} with a note`
    )
  })
)
