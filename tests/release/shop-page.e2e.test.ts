/**
 * Tests the web page of the _template_, the ticket shop in `examples/shop` that `effect-raft init` creates.
 * The template is built with the workspace's packages, runs as three real processes, and is opened in
 * Chromium. `packed.e2e.test.ts` takes the same page through further faults.
 *
 * A guest first _holds_ a seat, and then buys it. The page shows "A1, not confirmed" as soon as the seat is
 * clicked, and "A1, your hold" when the server has replied. `seat` finds a seat by such a label, and `buy`
 * does both steps and waits for their replies.
 */
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { afterAll, beforeAll, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as NodeFs from "node:fs"
import { type BrowserContext, chromium, type Cookie, type Page, type WebSocketRoute } from "playwright-core"
import * as Chromium from "../../tools/vitest/Chromium.ts"
import * as Template from "../docs/Template.ts"
import { checkAccessibility } from "../support/Browser.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import { buy, hold, logOut, seat, watchFlicker, watchOrders, watchRefusals } from "./ShopPage.ts"

/** The small window of a phone, without animations, which are slow to draw in software. */
const phone = { viewport: { width: 360, height: 720 }, reducedMotion: "reduce" } as const
/** The window of a browser on a small laptop. */
const laptop = { width: 1366, height: 657 }

/**
 * Opens the shop in a new tab. Besides the page and its `refusals` (see `watchRefusals`), it returns these
 * functions:
 *
 * - `delayHolds` keeps the tab's `Hold` commands from reaching the server, as a slow link would, until the
 *   function that it returns is called.
 * - `cutOff` closes the tab's socket, and refuses new ones until the function that it returns is called.
 * - `listConflicts` lists the cases in which the page's seats and its orders have contradicted each other.
 */
const openTab = async (context: BrowserContext, url: string) => {
  const page = await context.newPage()
  page.setDefaultTimeout(Chromium.timeoutMillis)
  /** Pending while the holds are delayed. */
  let holdsReleased = Promise.resolve()
  let isCutOff = false
  let latestSocket: WebSocketRoute | undefined
  await page.routeWebSocket(/\/shop$/, async (client) => {
    if (isCutOff) return client.close()
    latestSocket = client
    const server = client.connectToServer()
    client.onMessage((frame) => {
      if (String(frame).includes('"tag":"Hold"')) void holdsReleased.then(() => server.send(frame))
      else server.send(frame)
    })
  })
  const refusals = watchRefusals(page)
  await page.goto(url)
  const delayHolds = () => {
    const { promise, resolve } = Promise.withResolvers<void>()
    holdsReleased = promise
    return resolve
  }
  const cutOff = async () => {
    isCutOff = true
    await latestSocket!.close()
    await page.locator("#outage").waitFor()
    return () => {
      isCutOff = false
    }
  }
  return { page, refusals, delayHolds, cutOff, listConflicts: await watchOrders(page) }
}

type Tab = Awaited<ReturnType<typeof openTab>>

/**
 * `buyer` buys seat 1 of a row, while `delayed` waits for the reply to its hold on seat 8. So `delayed`
 * learns of an order while it shows an optimistic update. Afterwards it buys its own seat.
 */
const buyDuringPendingHold = async (row: string, buyer: Tab, delayed: Tab) => {
  const releaseHolds = delayed.delayHolds()
  await seat(delayed.page, `${row}8, free`).click()
  await seat(delayed.page, `${row}8, not confirmed`).waitFor()

  await buy(buyer.page, `${row}1`)
  await delayed.page.getByText(`seat ${row}1, paid`).waitFor()

  releaseHolds()
  await seat(delayed.page, `${row}8, your hold`).waitFor()
  await delayed.page.locator("#buy").click()
  await buyer.page.getByText(`seat ${row}8, paid`).waitFor()
}

/**
 * One guest has a tab at each URL. Each tab buys a seat while a hold of the other is pending, and then they
 * take turns to buy row C. Returns the conflicts that each tab has shown.
 */
const buyInTwoTabs = async (context: BrowserContext, leaderUrl: string, followerUrl: string) => {
  const leaderTab = await openTab(context, leaderUrl)
  const followerTab = await openTab(context, followerUrl)
  await buyDuringPendingHold("A", leaderTab, followerTab)
  await buyDuringPendingHold("B", followerTab, leaderTab)
  const tabs = [leaderTab, followerTab]
  for (let number = 1; number <= 8; number++) await buy(tabs[number % 2]!.page, `C${number}`)
  return Promise.all(tabs.map(({ listConflicts }) => listConflicts()))
}

/** Keeps the built template until the last test has ended. */
const buildScope = Scope.makeUnsafe()
/** The directory of the built template. */
let project: string

// All tests share one build. Its stand-in for the payment provider declines the order in DECLINED_ORDER.
beforeAll(async () => {
  project = await Effect.gen(function* () {
    const { directory, paste } = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
    Template.copyTo(directory)
    const jobsFile = `${directory}/src/Jobs.ts`
    const source = NodeFs.readFileSync(jobsFile, "utf8")
    expect(source).toContain(`, "paid"),`)
    const status = `String(orderId) === process.env.DECLINED_ORDER ? "declined" : "paid"`
    NodeFs.writeFileSync(jobsFile, source.replace(`, "paid"),`, `, ${status}),`))
    yield* paste("NODE_ENV=production npm run build")
    return directory
  }).pipe(Scope.provide(buildScope), Effect.runPromise)
})

afterAll(() => Effect.runPromise(Scope.close(buildScope, Exit.void)))

/**
 * Starts three nodes and a browser. All tabs of the returned `context` share their cookies, so they belong to
 * one guest.
 */
const startShop = Effect.fnUntraced(function* (env: { readonly DECLINED_ORDER?: string } = {}) {
  const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
  const timing = ["--election-timeout", "2000", "--heartbeat", "200"]
  const flags = ["--directory", yield* Command.temporaryDirectory, "--base-port", `${base}`, ...timing]
  const cluster = yield* Command.start(["up", "--program", `${project}/bundle/main.mjs`, ...flags], "", {
    env
  })
  yield* cluster.waitForOutput(/leader n\d /)
  const leader = Number(/leader n(\d) /.exec(cluster.stdout())![1])
  const follower = 1 + (leader % 3)
  // `up` gives the web server of each node this port (see ClusterPlan.ts).
  const toUrl = (nodeNumber: number) => `http://127.0.0.1:${base + 300 + nodeNumber}`
  for (const url of [1, 2, 3].map(toUrl))
    yield* Effect.andThen(Http.awaitListening(url), Http.awaitReady(url))

  const browser = yield* Effect.acquireRelease(
    Effect.promise(() => chromium.launch(Chromium.find())),
    (launched) => Effect.promise(() => launched.close())
  )
  const context = yield* Effect.promise(() => browser.newContext(phone))
  const kill = (nodeNumber: number) => {
    const pid = Number(new RegExp(`^n${nodeNumber} .*pid (\\d+)`, "m").exec(cluster.stdout())![1])
    process.kill(pid, "SIGKILL")
  }
  return {
    context,
    leaderUrl: toUrl(leader),
    followerUrl: toUrl(follower),
    killLeader: () => kill(leader),
    killAll: () => [1, 2, 3].forEach(kill),
    /** Runs the command of a hold's timer now, through the leader's admin API. */
    expireHold: (seatName: string) => {
      const endpoint = `http://127.0.0.1:${base + 100 + leader}`
      const args = ["call", "Release", JSON.stringify({ seat: seatName }), "-e", endpoint]
      return Effect.runPromise(Command.run(args))
    },
    stop: Effect.andThen(
      Effect.sync(() => cluster.kill("SIGINT")),
      cluster.ended
    )
  }
})

Command.scenario(
  "while a guest buys in two tabs, at the leader and at a follower, neither tab's seats ever contradict its orders",
  () =>
    Effect.gen(function* () {
      const { context, followerUrl, leaderUrl, stop } = yield* startShop()
      const conflicts = yield* Effect.promise(() => buyInTwoTabs(context, leaderUrl, followerUrl))
      expect(conflicts).toEqual([[], []])
      yield* stop
    })
)

Command.scenario(
  "a page that was reloaded at a nested path can log out and in through another node, while the node that served it is down",
  () =>
    Effect.gen(function* () {
      const { context, followerUrl, killLeader, leaderUrl, stop } = yield* startShop()
      yield* Effect.promise(async () => {
        // The guest buys a seat, and still has it after a reload. The cookie is valid at another node too.
        const { page } = await openTab(context, `${leaderUrl}/concerts/2`)
        await buy(page, "A1")
        await page.reload()
        await seat(page, "A1, your ticket").waitFor()
        const [{ name, value }] = (await context.cookies()) as [Cookie]
        const readOrders = () =>
          fetch(`${followerUrl}/shop/Orders`, { headers: { cookie: `${name}=${value}` } })
        expect(await readOrders()).toHaveProperty("status", 200)

        // The node that served the page dies. The guest logs out, and buys again as a new guest.
        const moved = page.waitForEvent("websocket")
        killLeader()
        await moved
        await logOut(page)
        await seat(page, "A1, sold").waitFor()
        await buy(page, "A2")
        // The logout has ended the session in the cluster, so a copy of the old cookie is refused.
        expect(await readOrders()).toHaveProperty("status", 401)

        // The new session is ended from outside the page, as when it expires. The page offers a new start.
        await context.request.delete(`${followerUrl}/session`)
        await page.getByRole("button", { name: "Start again" }).click()
        await seat(page, "A2, sold").waitFor()
        await buy(page, "A3")

        // These logins were cross-origin requests. A node allows them from another node, but not from any
        // site.
        const findAllowedOrigin = async (origin: string) => {
          const preflight = await fetch(`${followerUrl}/session`, { method: "OPTIONS", headers: { origin } })
          return preflight.headers.get("access-control-allow-origin")
        }
        expect(await findAllowedOrigin(leaderUrl)).toBe(leaderUrl)
        expect(await findAllowedOrigin("http://127.0.0.1:1")).toBeNull()
      })
      yield* stop
    })
)

Command.scenario(
  "the browser asks before it closes a tab with a pending command, but not after the reply",
  () =>
    Effect.gen(function* () {
      const { context, leaderUrl, stop } = yield* startShop()
      yield* Effect.promise(async () => {
        const { page, delayHolds } = await openTab(context, leaderUrl)

        // While the hold is pending, closing the tab opens a dialog. Dismissing it keeps the tab open.
        const releaseHolds = delayHolds()
        await seat(page, "A1, free").click()
        await seat(page, "A1, not confirmed").waitFor()
        const [dialog] = await Promise.all([
          page.waitForEvent("dialog"),
          page.close({ runBeforeUnload: true })
        ])
        expect(dialog.type()).toBe("beforeunload")
        await dialog.dismiss()

        // After the reply, the tab closes without a dialog.
        releaseHolds()
        await seat(page, "A1, your hold").waitFor()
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

/** The page's warnings, from top to bottom. */
const readAlerts = (page: Page) => page.getByRole("alert").allInnerTexts()

/** Lets the two minutes pass for which a command is retried. The test must have installed the clock. */
const skipRetries = (page: Page) => page.clock.fastForward("02:01")

Command.scenario(
  "while all nodes are down, a notice is in view, and a purchase looks pending until the page says that it has failed",
  () =>
    Effect.gen(function* () {
      const { context, killAll, leaderUrl, stop } = yield* startShop()
      yield* Effect.promise(async () => {
        await context.clock.install()
        const { page } = await openTab(context, leaderUrl)
        await buy(page, "A1")
        expect(await readAlerts(page)).toEqual([])

        killAll()
        await page.locator("#outage").waitFor()
        await seat(page, "A2, free").click()
        await page.locator("#buy").click()
        await seat(page, "A2, not confirmed").waitFor()
        expect(await page.getByRole("status").innerText()).toBe(
          "Waiting for the shop to confirm A2. You have bought A1."
        )
        expect(await page.getByRole("button", { name: "Log out" }).isDisabled()).toBe(true)
        await checkAccessibility(page)

        // The window of a phone on its side is much lower than the page.
        await page.setViewportSize({ width: 720, height: 360 })
        for (const top of [0, 10_000]) {
          await page.evaluate((y) => window.scrollTo(0, y), top)
          const { height, y } = (await page.locator("#outage").boundingBox())!
          expect(y).toBeGreaterThanOrEqual(0)
          expect(y + height).toBeLessThanOrEqual(360)
        }

        // The commands were never sent, so the page knows that they have had no effect.
        await skipRetries(page)
        await page.getByText("Sorry, A2 could not be bought.").waitFor()
        await seat(page, "A2, free").waitFor()
      })
      yield* stop
    })
)

Command.scenario("two guests buy the same seat during an outage, and only one ever sees a ticket", () =>
  Effect.gen(function* () {
    const { context, followerUrl, leaderUrl, stop } = yield* startShop()
    yield* Effect.promise(async () => {
      const ann = await openTab(context, leaderUrl)
      const bob = await openTab(await context.browser()!.newContext(phone), followerUrl)
      const listAnnsFlickers = await watchFlicker(ann.page)
      const listBobsFlickers = await watchFlicker(bob.page)
      const buyWhileCutOff = async ({ cutOff, page }: Tab) => {
        const restore = await cutOff()
        await seat(page, "A1, free").click()
        await page.locator("#buy").click()
        await seat(page, "A1, not confirmed").waitFor()
        return restore
      }
      const restoreAnn = await buyWhileCutOff(ann)
      const restoreBob = await buyWhileCutOff(bob)

      restoreAnn()
      await seat(ann.page, "A1, your ticket").waitFor()
      expect(await readAlerts(ann.page)).toEqual([])

      restoreBob()
      await seat(bob.page, "A1, sold").waitFor()
      await expect
        .poll(() => bob.refusals, { timeout: Chromium.timeoutMillis })
        .toEqual(["SeatTaken", "NotHeld"])
      await bob.page.getByText("Sorry").waitFor()
      expect(await readAlerts(bob.page)).toEqual(["Sorry, somebody else has taken A1."])
      expect([...(await listAnnsFlickers()), ...(await listBobsFlickers())]).toEqual([])
    })
    yield* stop
  })
)

Command.scenario(
  "a click gives up without a reply: the page says that it may have worked, until the shop shows that it has",
  () =>
    Effect.gen(function* () {
      const { context, expireHold, leaderUrl, stop } = yield* startShop()
      yield* Effect.promise(async () => {
        await context.clock.install()
        const { cutOff, delayHolds, page } = await openTab(context, leaderUrl)

        // The hold is sent, but does not arrive before the page loses its server.
        delayHolds()
        await seat(page, "A1, free").click()
        await seat(page, "A1, not confirmed").waitFor()
        const restore = await cutOff()
        await skipRetries(page)
        await page.getByText("You may have held A1.").waitFor()

        restore()
        await page.getByText("the shop does not list A1 as held by you").waitFor()

        // The next outage does not bring the doubt back.
        const restoreAgain = await cutOff()
        expect(await page.getByText("You may have").count()).toBe(0)
        restoreAgain()

        // A request from outside the page stands in for the hold that arrives late.
        const response = await context.request.post(`${leaderUrl}/shop/Hold`, { data: { seat: "A1" } })
        expect(response.status()).toBe(204)
        await page.getByText("You are holding A1.").waitFor()
        expect(await readAlerts(page)).toEqual([])

        // When the hold expires, the page says so, and the failure does not return.
        expect(await expireHold("A1")).toHaveProperty("code", 0)
        await seat(page, "A1, free").waitFor()
        expect(await page.getByRole("status").innerText()).not.toContain("A1")
        expect(await readAlerts(page)).toEqual([expect.stringContaining("Your hold on A1 has ended.")])
      })
      yield* stop
    })
)

Command.scenario("a second click gives a seat back, even before its hold is confirmed", () =>
  Effect.gen(function* () {
    const { context, leaderUrl, stop } = yield* startShop()
    yield* Effect.promise(async () => {
      const { cutOff, page } = await openTab(context, leaderUrl)

      // A double click counts as one, so A1 stays held to the end.
      await seat(page, "A1, free").dblclick()
      await hold(page, "A2")
      await seat(page, "A2, your hold").click()
      await seat(page, "A2, free").waitFor()

      // In an outage, "Buy" leaves out a seat that the guest has clicked twice.
      const restore = await cutOff()
      await seat(page, "A3, free").click()
      await seat(page, "A3, not confirmed").click()
      // A3 can't be clicked now, but keeps the focus. A browser takes it from a disabled button in the next
      // frame.
      await page.evaluate(async () => {
        await new Promise(requestAnimationFrame)
        await new Promise(requestAnimationFrame)
      })
      expect(await page.locator(":focus").allTextContents()).toEqual(["A3"])
      await page.getByRole("button", { name: "Buy", exact: true }).click()
      restore()
      await seat(page, "A1, your ticket").waitFor()
      await seat(page, "A3, free").waitFor()
      expect(await readAlerts(page)).toEqual([])
    })
    yield* stop
  })
)

Command.scenario("after many orders, a declined payment is in view beside the button Buy", () =>
  Effect.gen(function* () {
    const { context, leaderUrl, stop } = yield* startShop({ DECLINED_ORDER: "7" })
    yield* Effect.promise(async () => {
      const { page } = await openTab(context, leaderUrl)
      await page.setViewportSize(laptop)
      for (let number = 1; number <= 6; number++) await buy(page, `A${number}`)
      for (let number = 7; number <= 8; number++) await hold(page, `A${number}`)
      await page.locator("#buy").click()
      await seat(page, "A8, your ticket").waitFor()

      const notice = page.locator("#order").getByText("Your payment for A7 was declined")
      const { height, y } = (await notice.boundingBox())!
      expect(y).toBeGreaterThanOrEqual(0)
      expect(y + height).toBeLessThanOrEqual(laptop.height)
      await checkAccessibility(page)

      // The guest tries again.
      await hold(page, "A7")
      expect(await readAlerts(page)).toEqual([])
    })
    yield* stop
  })
)

Command.scenario("a logout asks first, and draws no seats while it waits for the shop", () =>
  Effect.gen(function* () {
    const { context, leaderUrl, stop } = yield* startShop()
    yield* Effect.promise(async () => {
      const { page } = await openTab(context, leaderUrl)
      await buy(page, "A1")

      // The guest declines, and keeps the ticket.
      const questions: Array<string> = []
      page.once("dialog", (dialog) => {
        questions.push(dialog.message())
        void dialog.dismiss()
      })
      await page.getByRole("button", { name: "Log out" }).click()
      await hold(page, "A2")
      expect(questions).toEqual([expect.stringContaining("lose all your tickets")])
      expect(await seat(page, "A1, your ticket").count()).toBe(1)

      // The guest agrees, just as the shop stops answering.
      await context.route("**/session", (route) => route.abort())
      await logOut(page)
      await page.getByText("The shop has not answered yet. This page keeps trying.").waitFor()
      expect(await page.locator("#hall").count()).toBe(0)

      await context.unroute("**/session")
      await seat(page, "A1, sold").waitFor()
    })
    yield* stop
  })
)
