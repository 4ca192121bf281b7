/**
 * Tests the lanes of jobs in the dashboard's dialog of a schedule. The browser and the HTTP server are real.
 * Most checks are calls of `waitFor`, which fail if the element does not appear in time.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { NodeHttp } from "@effect-raft/node"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { join } from "node:path"
import type { Page } from "playwright-core"
import { expect, onTestFinished } from "vitest"
import { checkAccessibility, it, laptop, phone, resize } from "../support/Browser.ts"
import { layerLanes, Tenants } from "../support/fixtures/machines/Tenants.ts"

/** Starts a node for the running test. Each lane runs its first job forever, so its later ones wait. */
const startNode = async () => {
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerLanes).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(
        Tenants.layer({ nodeId: "n1", members: { n1: "memory:1" }, config: { requestTimeout: "1 minute" } })
      ),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  const send = (tenant: string, { isBroken } = { isBroken: false }) =>
    node.runPromise(Tenants.use((tenants) => tenants.Send({ tenant, isBroken })))
  return { node, send, url: await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))) }
}

const locate = (page: Page) => {
  const dialog = page.getByRole("dialog")
  return {
    dialog,
    button: (name: string) => page.getByRole("button", { name, exact: true }),
    row: (text: string) => dialog.locator("summary", { hasText: text })
  }
}

it("an operator can see throttled jobs, and pause, resume and cancel one lane", async ({ open }) => {
  const { node, send, url } = await startNode()
  // This key is too long for its column, and would mean something in HTML and in a URL.
  const odd = `<img src=x>&name=#${"long".repeat(50)}`
  for (const tenant of [odd, odd, "acme"]) await send(tenant)
  const page = await open(url)
  const { button, dialog, row } = locate(page)

  // Go from the throttled job to its lane.
  await button("Manage the schedule").click()
  await row("lane acme").waitFor()
  await row("throttled").click()
  await button("Show its lane").click()
  await row(`lane ${odd}`).nth(1).waitFor()
  await row("lane acme").waitFor({ state: "detached" })

  // The card names the lane while it is paused.
  const pausedNote = page.getByText(`1 paused lane: ${odd} of Notify.`)
  await button("Pause the lane").click()
  await pausedNote.waitFor()
  await row("paused").waitFor()
  await button("Resume the lane").click()
  await dialog.getByText(`Resumed the lane ${odd} of Notify.`).waitFor()
  await pausedNote.waitFor({ state: "detached" })

  // A change of the filter withdraws the confirmation.
  await button("Cancel the lane…").click()
  await dialog.getByLabel("Lane").fill("acme")
  await button("Cancel its jobs").waitFor({ state: "detached" })
  await dialog.getByLabel("Lane").fill(odd)

  // On a phone, a new job does not move the button that confirms.
  await resize(page, phone)
  await button("Cancel the lane…").click()
  const position = await button("Cancel its jobs").boundingBox()
  await send(odd)
  await row(`lane ${odd}`).nth(2).waitFor()
  expect(await button("Cancel its jobs").boundingBox()).toEqual(position)
  await checkAccessibility(page)

  await button("Cancel its jobs").click()
  await dialog.getByText(`Cancelled 3 jobs in the lane ${odd} of Notify.`).waitFor()
  const remaining = await node.runPromise(RaftNode.use((raft) => raft.scheduled()))
  expect(remaining.map(({ lane }) => lane)).toEqual(["acme"])
  await page.close()
})

it("the lanes with the most waiting jobs are listed, and a result or a cancellation names its lane and count", async ({
  open
}) => {
  const { send, url } = await startNode()
  // Globex has one failed, one running and three waiting jobs. Acme has one waiting job, and Initech none.
  await send("globex", { isBroken: true })
  for (const tenant of ["acme", "acme", "initech", "globex", "globex", "globex", "globex"]) await send(tenant)
  const page = await open(url, { viewport: laptop })
  const { button, dialog } = locate(page)
  await button("Manage the schedule").click()
  await button("globex of Notify 3").waitFor()
  expect(await dialog.locator(".ranking button").allTextContents()).toEqual([
    "globex of Notify 3",
    "acme of Notify 1"
  ])

  // The keys of lanes are the application's data, so an answer for a reader lacks them.
  const redacted = await page.request.get(`${url}/activity?redacted`, { headers: { "raft-request": "1" } })
  expect(redacted.status()).toBe(200)
  expect(await redacted.text()).not.toContain("globex")

  // A result goes away with the lane that it is about.
  await button("acme of Notify 1").click()
  await button("Pause the lane").click()
  await dialog.getByText("Paused the lane acme of Notify.").waitFor()
  await button("globex of Notify 3").click()
  await dialog.getByText("Lane globex of Notify", { exact: true }).waitFor()
  expect(await dialog.getByRole("status").textContent()).toBe("")

  await button("Cancel the lane…").click()
  await dialog.getByText("5 jobs will be removed").waitFor()
  await page.screenshot({ path: join(import.meta.dirname, "../../packages/dashboard/screenshots/lanes.png") })
  await checkAccessibility(page)
  await button("Cancel its jobs").click()
  await dialog.getByText("Cancelled 5 jobs in the lane globex of Notify.").waitFor()
  await button("globex of Notify 3").waitFor({ state: "detached" })

  // Only a job with lanes has a field for one. `Send` is a command, so its items would be timers.
  for (const [label, fieldCount] of [
    ["Any name", 0],
    ["Send", 0],
    ["Notify", 1]
  ] as const) {
    await dialog.getByLabel("Name").selectOption({ label })
    expect(await dialog.getByLabel("Lane", { exact: true }).count(), label).toBe(fieldCount)
  }
  await page.close()
})

it("a failure that arrives after the user has chosen another lane names the lane that it is about", async ({
  open
}) => {
  const { send, url } = await startNode()
  for (const tenant of ["acme", "acme", "globex", "globex"]) await send(tenant)
  const page = await open(url)
  const { button, dialog } = locate(page)
  const mayAnswer = Promise.withResolvers<void>()
  await page.route("**/leader/schedule/pause", async (route) => {
    await mayAnswer.promise
    await route.fulfill({ body: "" })
  })
  await button("Manage the schedule").click()
  await button("acme of Notify 1").click()
  await button("Pause the lane").click()
  await button("globex of Notify 1").click()
  await dialog.getByText("Lane globex of Notify", { exact: true }).waitFor()
  mayAnswer.resolve()
  await dialog.getByText(/^Pause the lane acme of Notify: .*The change may have been made/).waitFor()
  await page.close()
})

it("resuming a lane says which other pause still holds its jobs back", async ({ open }) => {
  const { send, url } = await startNode()
  for (const tenant of ["acme", "acme"]) await send(tenant)
  const page = await open(url)
  const { button, dialog } = locate(page)
  await button("Manage the schedule").click()
  await button("Pause all").click()
  await dialog.getByText("Paused the whole schedule.").waitFor()
  await dialog.getByLabel("Name").selectOption({ label: "Notify" })
  await dialog.getByLabel("Lane", { exact: true }).fill("acme")
  await button("Pause the lane").click()
  await button("Resume the lane").click()
  await dialog.getByText("Resumed the lane acme of Notify. Still paused: the whole schedule.").waitFor()
  await page.close()
})

it("after the user's own change, the list is read at once, and leaves a page that has become empty", async ({
  open
}) => {
  const { send, url } = await startNode()
  // A page has 50 items.
  for (let count = 0; count < 51; count++) await send("acme")
  const page = await open(url)
  const { button, dialog } = locate(page)
  await button("Manage the schedule").click()
  await button("acme of Notify 50").click()

  // From here on, the list's pause between two polls never ends. It is at least 800 ms long.
  await page.evaluate(() => {
    const original = window.setTimeout.bind(window)
    const onlyShort = (run: () => void, millis = 0) => (millis < 500 ? original(run, millis) : 0)
    Object.assign(window, { setTimeout: onlyShort })
  })
  await dialog.getByText("1–50").waitFor()
  await button("Next").click()
  await dialog.getByText("51–51").waitFor()

  await button("Cancel the lane…").click()
  await button("Cancel its jobs").click()
  await dialog.getByText("No items match.").waitFor()
  await page.getByRole("button", { name: "Previous", disabled: true }).waitFor()
  await page.close()
})

it("after a change whose answer was lost, the list shows its effect, although the item was open", async ({
  open
}) => {
  const { send, url } = await startNode()
  await send("acme")
  const page = await open(url)
  const { button, dialog, row } = locate(page)
  await page.route("**/leader/schedule/cancel", async (route) => {
    await route.fetch()
    await route.fulfill({ body: "" })
  })
  await button("Manage the schedule").click()
  await row("lane acme").click()
  await button("Cancel item…").click()
  await button("Cancel it").click()
  await dialog.getByText(/^Cancel Notify \(.+\): .*The change may have been made/).waitFor()
  await dialog.getByText("No items match.").waitFor()
  await page.close()
})

it("a list that is not from the leader says so, and why", async ({ open }) => {
  const { send, url } = await startNode()
  await send("acme")
  const page = await open(url)
  const { button, dialog, row } = locate(page)
  await page.route(/\/leader\/schedule\?/, (route) => route.fulfill({ body: "" }))
  await button("Manage the schedule").click()
  await row("lane acme").waitFor()
  await dialog.getByText(/not from the leader.*running or throttled.*is not JSON/).waitFor()
  await page.close()
})

it("a list that reaches its limit says so, in its note and before a cancellation", async ({ open }) => {
  const { send, url } = await startNode()
  await send("acme")
  const page = await open(url)
  const { button, dialog } = locate(page)
  // Answer with as many copies of the one job as a list can have. That spares the test 199 turns of the page.
  await page.route(/\/leader\/schedule\?/, async (route) => {
    const response = await route.fetch()
    const list = (await response.json()) as { readonly items: ReadonlyArray<object> }
    const items = Array.from({ length: 10_000 }, (_, index) => ({ ...list.items[0], id: `${index}` }))
    await route.fulfill({ json: { ...list, items } })
  })
  const limitNote = "The list is limited to the first 10,000 items."

  await button("Manage the schedule").click()
  await dialog.getByText(`${limitNote} Choose a name to see later items.`).waitFor()
  await dialog.getByLabel("Name").selectOption({ label: "Notify" })
  await dialog.getByText(limitNote, { exact: true }).waitFor()

  await dialog.getByLabel("Lane", { exact: true }).fill("acme")
  await button("Cancel the lane…").click()
  await dialog.getByText("It has at least 10,000 jobs, and up to that many will be removed.").waitFor()
  await page.unrouteAll({ behavior: "wait" })
  await page.close()
})
