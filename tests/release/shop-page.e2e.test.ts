/**
 * The page of the template in a browser, on three nodes. `packed.e2e.test.ts` takes the same page through
 * faults.
 */
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type BrowserContext, chromium, type Cookie } from "playwright-core"
import * as Chromium from "../../tools/vitest/Chromium.ts"
import * as Template from "../docs/Template.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import { buy, seat, watchOrders } from "./ShopPage.ts"

/** While `pause` lasts, the tab's commands do not reach the server, as on a slow link. */
const openTab = async (context: BrowserContext, url: string) => {
  const page = await context.newPage()
  page.setDefaultTimeout(Chromium.timeoutMillis)
  let paused = Promise.resolve()
  await page.routeWebSocket(/\/shop$/, (client) => {
    const server = client.connectToServer()
    client.onMessage((frame) => {
      if (String(frame).includes('"tag":"Hold"')) void paused.then(() => server.send(frame))
      else server.send(frame)
    })
  })
  await page.goto(url)
  const pause = () => {
    const { promise, resolve } = Promise.withResolvers<void>()
    paused = promise
    return resolve
  }
  return { page, pause, listConflicts: await watchOrders(page) }
}

/**
 * One guest has a tab at each URL. Each tab buys a seat while a hold of the other is pending, and then they
 * take turns.
 */
const buyInTwoTabs = async (context: BrowserContext, leader: string, follower: string) => {
  const tabs = [await openTab(context, leader), await openTab(context, follower)] as const
  for (const [row, [buyer, other]] of [
    ["A", tabs],
    ["B", [tabs[1], tabs[0]]]
  ] as const) {
    const resume = other.pause()
    await seat(other.page, `${row}8, free`).click()
    await seat(other.page, `${row}8, your hold`).waitFor()
    await buy(buyer.page, `${row}1`)
    await other.page.getByText(`seat ${row}1, paid`).waitFor()
    resume()
    await other.page.getByText(`${row}8 is yours`).waitFor()
    await other.page.locator("#buy").click()
    await buyer.page.getByText(`seat ${row}8, paid`).waitFor()
  }
  for (let number = 1; number <= 8; number++) await buy(tabs[number % 2]!.page, `C${number}`)
  return Promise.all(tabs.map(({ listConflicts }) => listConflicts()))
}

/** Builds the template, and starts three nodes and a browser. */
const startShop = Effect.gen(function* () {
  const { directory, paste } = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
  Template.copyTo(directory)
  yield* paste("NODE_ENV=production npm run build")

  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
  const timing = ["--election-timeout", "2000", "--heartbeat", "200"]
  const cluster = yield* Command.start(
    ["up", "--program", "bundle/main.mjs", "--base-port", `${base}`, ...timing],
    "",
    {
      shell: 'cd "$DIRECTORY" && exec "$@"',
      env: { DIRECTORY: directory }
    }
  )
  yield* cluster.waitForOutput(/leader n\d /)
  const leader = Number(/leader n(\d) /.exec(cluster.stdout())![1])
  const toUrl = (n: number) => `http://127.0.0.1:${base + 300 + n}`
  for (const url of [1, 2, 3].map(toUrl))
    yield* Effect.andThen(Http.awaitListening(url), Http.awaitReady(url))

  const browser = yield* Effect.acquireRelease(
    Effect.promise(() => chromium.launch(Chromium.find())),
    (launched) => Effect.promise(() => launched.close())
  )
  const context = yield* Effect.promise(() =>
    browser.newContext({ viewport: { width: 360, height: 720 }, reducedMotion: "reduce" })
  )
  const leaderPid = Number(new RegExp(`^n${leader} .*pid (\\d+)`, "m").exec(cluster.stdout())![1])
  return {
    context,
    leader: toUrl(leader),
    follower: toUrl(1 + (leader % 3)),
    killLeader: () => process.kill(leaderPid, "SIGKILL"),
    stop: Effect.andThen(
      Effect.sync(() => cluster.kill("SIGINT")),
      cluster.ended
    )
  }
})

Command.scenario(
  "the template never paints a seat as free beside its own order, at the leader or at a follower",
  () =>
    Effect.gen(function* () {
      const { context, follower, leader, stop } = yield* startShop
      const conflicts = yield* Effect.promise(() => buyInTwoTabs(context, leader, follower))
      expect(conflicts).toEqual([[], []])
      yield* stop
    })
)

Command.scenario(
  "a page that was reloaded at a nested path logs out and in while the node that served it is down",
  () =>
    Effect.gen(function* () {
      const { context, follower, killLeader, leader, stop } = yield* startShop
      yield* Effect.promise(async () => {
        const { page } = await openTab(context, `${leader}/concerts/2`)
        await buy(page, "A1")
        await page.reload()
        await seat(page, "A1, your ticket").waitFor()
        const [{ name, value }] = (await context.cookies()) as [Cookie]
        const readOrders = () => fetch(`${follower}/shop/Orders`, { headers: { cookie: `${name}=${value}` } })
        expect(await readOrders()).toHaveProperty("status", 200)

        killLeader()
        await page.getByRole("button", { name: "Log out" }).click()
        await page.getByText("You are now a new guest.").waitFor()
        await seat(page, "A1, sold").waitFor()
        await buy(page, "A2")
        // A copy of the old cookie is worthless too.
        expect(await readOrders()).toHaveProperty("status", 401)

        // The new session ends without the page's doing, as when it expires.
        await context.request.delete(`${follower}/session`)
        await page.getByRole("button", { name: "Start again" }).click()
        await seat(page, "A2, sold").waitFor()
        await buy(page, "A3")

        const findAllowedOrigin = async (origin: string) => {
          const preflight = await fetch(`${follower}/session`, { method: "OPTIONS", headers: { origin } })
          return preflight.headers.get("access-control-allow-origin")
        }
        expect(await findAllowedOrigin(leader)).toBe(leader)
        expect(await findAllowedOrigin("http://127.0.0.1:1")).toBeNull()
      })
      yield* stop
    })
)

Command.scenario("the browser asks before it closes a tab with a pending command, and not afterwards", () =>
  Effect.gen(function* () {
    const { context, leader, stop } = yield* startShop
    yield* Effect.promise(async () => {
      const { page, pause } = await openTab(context, leader)
      const resume = pause()
      await seat(page, "A1, free").click()
      await seat(page, "A1, your hold").waitFor()
      const [dialog] = await Promise.all([page.waitForEvent("dialog"), page.close({ runBeforeUnload: true })])
      expect(dialog.type()).toBe("beforeunload")
      await dialog.dismiss()

      resume()
      await page.getByText("A1 is yours").waitFor()
      const outcome = Promise.race([
        page.waitForEvent("dialog").then(() => "asked"),
        page.waitForEvent("close").then(() => "closed")
      ])
      await page.close({ runBeforeUnload: true })
      expect(await outcome).toBe("closed")
    })
    yield* stop
  })
)
