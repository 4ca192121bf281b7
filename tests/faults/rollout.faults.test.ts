/**
 * A SQL machine is deployed like a web server: node by node, under traffic, forwards and back. No call is
 * repeated.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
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

const numbers = [1, 2, 3]

interface Order {
  readonly seat: string
  readonly price: number
  readonly receipt: string
  readonly note: string | null
  readonly prints: number
}

/** A GET, or with a body a POST, that must succeed. */
const request = (url: string, json?: object) =>
  Effect.promise(async () => {
    const headers = { "content-type": "application/json" }
    const response = await fetch(url, json && { method: "POST", headers, body: JSON.stringify(json) })
    const text = await response.text()
    expect(response.ok, `${url} answered ${response.status} ${text}`).toBe(true)
    return text
  })

/** Buys a seat at a web server, with all that its release offers. */
const buyOnWeb = Effect.fnUntraced(function* (url: string, release: Releases.Release, seat: string) {
  const isThird = release === Releases.third
  const note = isThird ? `note of ${seat}` : null
  const reply = yield* request(`${url}/shop/Buy`, { seat, ...(isThird && { note }) })
  if (isThird) yield* request(`${url}/shop/Print`, { seat })
  expect(yield* request(`${url}/shop/Count?seat=${seat}`)).toBe("1")
  return { ...(JSON.parse(reply) as Pick<Order, "price" | "receipt">), seat, note, prints: isThird ? 1 : 0 }
})

const buyNatively = Effect.fnUntraced(function* (shop: Shop["Service"], seat: string) {
  const reply = yield* shop.Buy({ seat })
  expect(yield* shop.Count({ seat })).toBe(1)
  return { ...reply, seat, note: null, prints: 0 }
})

/** A customer who buys one seat after the other, while there is a way to buy. */
const makeCustomer = (name: string) => {
  type Buy = (seat: string) => Effect.Effect<Order, Error>
  const orders: Array<Order> = []
  const withPermit = Semaphore.makeUnsafe(1).withPermits(1)
  let buy: Buy | undefined
  const buyNext = Effect.gen(function* () {
    if (buy !== undefined) orders.push(yield* buy(`${name}-${orders.length}`))
  })
  return {
    orders,
    run: Effect.forever(Effect.delay(withPermit(buyNext), "40 millis")),
    resume: (next: Buy) => Effect.sync(() => void (buy = next)),
    /** Waits for the purchase in progress, as a load balancer drains a server. */
    pause: withPermit(Effect.sync(() => void (buy = undefined))),
    awaitOrders: Effect.suspend(() => {
      const count = orders.length + 2
      return Command.until(Effect.sync(() => buy === undefined || orders.length >= count))
    })
  }
}

const makeCluster = Effect.gen(function* () {
  const { address, directory, start, untilReady, url } = yield* Examples.install([])
  const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))

  const makeNode = (n: number) => {
    const nodeId = `n${n}`
    const addresses = { http: address(100 + n), clients: address(200 + n) }
    const options = { nodeId, members, directory: nodeId, ...addresses }
    const web = `http://${address(300 + n)}`
    const source = NodePath.join(directory, `src${n}`)
    NodeFs.mkdirSync(source)
    const customer = makeCustomer(nodeId)
    let running: Command.Running | undefined

    const restart = Effect.fnUntraced(function* (release: Releases.Release) {
      yield* customer.pause
      running?.kill("SIGTERM")
      if (running !== undefined) yield* running.ended
      NodeFs.writeFileSync(NodePath.join(source, "Shop.ts"), release.shop)
      NodeFs.writeFileSync(NodePath.join(source, "node.ts"), release.node)
      running = yield* start(`src${n}/node.ts`, new URL(web).port, JSON.stringify(options))
      return running
    })
    const deploy = Effect.fnUntraced(function* (release: Releases.Release) {
      const { ended } = yield* restart(release)
      const ready = Effect.andThen(untilReady(n), Http.awaitListening(web))
      expect(yield* Effect.raceFirst(Effect.as(ready, "ready"), ended)).toBe("ready")
      yield* customer.resume((seat) => buyOnWeb(web, release, seat))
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
  return numbers.map(makeNode)
})

/** A native client of the first release. */
const connect = (endpoints: ReadonlyArray<string>) =>
  Effect.map(Layer.build(NodeRaft.layerClient(Shop, { endpoints, timeout: "1 minute" })), Context.get(Shop))

Command.scenario("three releases, a rollback and three broken releases fail no call and lose no field", () =>
  Effect.gen(function* () {
    const nodes = yield* makeCluster
    yield* Effect.forEach(nodes, (node) => node.deploy(Releases.first), { concurrency: "unbounded" })
    const shop = yield* connect(nodes.map(({ endpoint }) => endpoint))
    const native = makeCustomer("native")
    yield* native.resume((seat) => buyNatively(shop, seat))

    const customers = [native, ...nodes.map(({ customer }) => customer)]
    const traffic = Effect.forEach(customers, ({ run }) => run, { concurrency: "unbounded" })
    const awaitOrders = Effect.forEach(customers, (each) => each.awaitOrders, { concurrency: "unbounded" })
    const roll = (release: Releases.Release) =>
      Effect.forEach(nodes, (node) => Effect.andThen(node.deploy(release), awaitOrders))
    const canary = nodes[0]!
    /** Returns the output of the release, once it has ended and the others have served on. */
    const deployBroken = Effect.fnUntraced(function* (release: Releases.Release, code: number | string) {
      const { ended, stderr, stdout } = yield* canary.restart(release)
      expect(yield* ended, stdout() + stderr()).toBe(code)
      yield* awaitOrders
      const output = stdout() + stderr()
      expect(output).not.toMatch(/^\s+at /m)
      return output
    })

    const deploys = Effect.gen(function* () {
      yield* awaitOrders
      expect(native.orders.at(-1)!.price).toBe(10)
      yield* roll(Releases.second)
      expect(native.orders.at(-1)!.price).toBe(12)
      yield* roll(Releases.third)
      yield* roll(Releases.second)
      yield* roll(Releases.third)

      expect(yield* deployBroken(Releases.failingMigration, 1)).toMatch(/migration 3.*UNIQUE constraint/)
      expect(yield* deployBroken(Releases.editedMigration, 1)).toContain("migration 2")
      yield* deployBroken(Releases.crashing, "SIGKILL")
      yield* canary.deploy(Releases.third)
      yield* awaitOrders
      for (const { pause } of customers) yield* pause
    })
    // The traffic ends only if a call fails.
    yield* Effect.raceFirst(deploys, traffic)

    // The log is replayed by a release that has another price, and knows neither the notes nor `Print`.
    for (const { kill } of nodes) yield* kill
    yield* Effect.forEach(nodes, (node) => node.deploy(Releases.first), { concurrency: "unbounded" })

    const orders = customers.flatMap((each) => each.orders).toSorted((a, b) => (a.seat < b.seat ? -1 : 1))
    for (const { endpoint, status } of nodes) {
      const { Dump } = yield* connect([endpoint])
      expect(JSON.parse(yield* Dump())).toEqual(orders)
      expect(JSON.parse(yield* status)).toMatchObject({
        machines: [{ migrations: { applied: 3, listed: 1 } }]
      })
    }
    yield* Console.log(
      `${orders.length} orders, ${orders.filter(({ note }) => note !== null).length} with a note`
    )
  })
)
