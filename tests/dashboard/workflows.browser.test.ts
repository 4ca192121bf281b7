/** The page of the workflows, on a node with Effect's engine and 10,000 stored workflows. */
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { NodeRaft } from "@effect-raft/node"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import type { Page } from "playwright-core"
import { afterAll, assert, beforeAll } from "vitest"
import { timeoutMillis } from "../../tools/vitest/Chromium.ts"
import * as StoredWorkflows from "../../packages/workflows/test/support/StoredWorkflows.ts"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { checkAccess, it, looks, phone, tabTo } from "../support/Browser.ts"
import { reserveBasePort } from "./Cluster.ts"

class PaymentFailed extends Schema.TaggedError<PaymentFailed>()("PaymentFailed", {
  message: Schema.String
}) {}

const definition = {
  payload: { customer: Schema.String },
  success: Schema.Struct({ receipt: Schema.String }),
  error: PaymentFailed,
  idempotencyKey: ({ customer }: { customer: string }) => customer
}
const Order = Workflow.make("Order", definition)
const hostile = `<img src=x onerror=alert(1)>${"W".repeat(120)}`
const Hostile = Workflow.make(hostile, definition)

let isBankDown = true
const message = "the bank answered 503 Service Unavailable"

const workflows = Layer.merge(
  Order.toLayer(() =>
    Effect.gen(function* () {
      yield* Activity.make({ name: "reserve", execute: Effect.sleep("100 millis") })
      yield* DurableClock.sleep({ name: "cool off", duration: "300 millis", inMemoryThreshold: 0 })
      const receipt = yield* Activity.make({
        name: "charge",
        success: Schema.String,
        error: PaymentFailed,
        execute: Effect.delay(
          Effect.suspend(() => (isBankDown ? new PaymentFailed({ message }) : Effect.succeed("R-1042"))),
          "100 millis"
        )
      }).pipe(Activity.retry({ times: 2 }))
      return { receipt }
    })
  ),
  Hostile.toLayer(() =>
    Effect.gen(function* () {
      const execute = Effect.fail(new PaymentFailed({ message: hostile }))
      yield* Effect.ignore(Activity.make({ name: hostile, error: PaymentFailed, execute }))
      yield* DurableClock.sleep({ name: "reminder", duration: "3 days" })
      return { receipt: "" }
    })
  )
)

const directory = await mkdtemp(path.join(tmpdir(), "effect-raft-dashboard-"))
const base = await reserveBasePort(3)
const address = (port: number) => `127.0.0.1:${base + port}`
const url = `http://${address(2)}/`
const options = { nodeId: "n1", members: { n1: address(1) }, directory, http: address(2) }
const node = ManagedRuntime.make(
  Layer.merge(workflows, Dashboard.layer).pipe(
    Layer.provideMerge(RaftRunner.layer({ runner: address(3) })),
    Layer.provideMerge(NodeRaft.layer(ClusterMachine, options))
  )
)

const others = Array.from({ length: 9_998 }, (_, at): StoredWorkflows.Stored => ({
  name: ["Order", "Refund", "Order", "Newsletter"][at % 4]!,
  id: (BigInt(at + 1) * 0x9e3779b97f4a7c15f39cc0605cedc835n).toString(16).slice(-32),
  state: at % 7 === 0 ? "suspended" : "completed"
}))

let hostileId = ""

// The failed workflow is the oldest, 400 pages from the first one.
beforeAll(async () => {
  await node.runPromise(Effect.flip(Order.execute({ customer: "ann" })))
  hostileId = await node.runPromise(Hostile.execute({ customer: hostile }, { discard: true }))
  await node.runPromise(StoredWorkflows.save(others))
})
afterAll(async () => {
  await node.dispose()
  await rm(directory, { recursive: true })
})

const headline = (page: Page, name: string) => page.getByRole("heading", { level: 1, name }).waitFor()
const rows = (page: Page) => page.locator(".runs a")
const press = async (page: Page, name: string) => {
  await tabTo(page, name)
  await page.keyboard.press("Enter")
}
const answer = (page: Page, name: string) => page.getByRole("dialog").getByRole("button", { name }).click()

// Each width and each theme once. These tests come first, because the next one retries the workflow.
it.for([looks[1], looks[2]])(
  "the list and a workflow fit and are accessible: $width, $colorScheme",
  async (look, { open }) => {
    const page = await open(`${url}#workflows`, look)
    await rows(page).nth(24).waitFor()
    await page.getByText("300 shards").waitFor()
    await checkAccess(page)
    await page.getByRole("link", { name: "1 Failed" }).click()
    await rows(page).filter({ hasText: message }).click()
    await page.getByText("attempt 3").click()
    await checkAccess(page)
  }
)

it("a failed workflow is found among 10,000, its error is read, and after a retry it completes", async ({
  open
}) => {
  const page = await open(url)
  await page.getByRole("link", { name: "Workflows" }).click()
  await headline(page, "One workflow has failed.")
  await page.getByRole("link", { name: "10,000 All" }).waitFor()
  await press(page, "1 Failed")
  await rows(page).filter({ hasText: message }).waitFor()
  assert.strictEqual(await rows(page).count(), 1)
  await rows(page).press("Enter")
  await headline(page, "Order has failed.")
  assert.include(await page.getByRole("region", { name: "Error" }).innerText(), `PaymentFailed: ${message}`)
  assert.deepStrictEqual(await page.locator(".label").allTextContents(), [
    "reserve activity",
    "cool off timer",
    "charge activity",
    "charge activity, attempt 2",
    "charge activity, attempt 3"
  ])

  isBankDown = false
  await press(page, "Retry")
  await page.getByRole("dialog").waitFor()
  await press(page, "Retry")
  await headline(page, "Order has completed.")
  assert.include(await page.getByRole("region", { name: "Result" }).innerText(), '"receipt": "R-1042"')
  await page.reload()
  await headline(page, "Order has completed.")
  await page.getByRole("link", { name: "Back to the list" }).click()
  await headline(page, "No workflow has failed.")
})

it("the list is filtered by name and age, and has pages", async ({ open }) => {
  const page = await open(`${url}#workflows`)
  const refunds = others.filter(({ name }) => name === "Refund").toReversed()
  await page.getByLabel("Name").selectOption("Refund")
  await page.getByRole("link", { name: "2,500 All" }).waitFor()
  await rows(page).filter({ hasText: refunds[24]!.id }).waitFor()
  await page.getByRole("button", { name: "Older" }).click()
  await rows(page).first().filter({ hasText: refunds[25]!.id }).waitFor()
  await page.goBack()
  await rows(page).first().filter({ hasText: refunds[0]!.id }).waitFor()
  await page.getByLabel("Started").selectOption("Over a day ago")
  await page.getByText("No workflows match.").waitFor()
})

// Not with `open`: the browser reports each refused request on the console.
it("hostile texts stay texts; a workflow is found by its id, interrupted and deleted; refusals are shown", async ({
  browser,
  onTestFinished
}) => {
  const page = await browser.newPage({ viewport: phone })
  page.setDefaultTimeout(timeoutMillis)
  onTestFinished(() => page.close())
  await page.goto(`${url}#workflows?${new URLSearchParams({ name: hostile }).toString()}`)
  await rows(page).filter({ hasText: hostile }).waitFor()
  await checkAccess(page)
  await page.getByLabel("Execution id").fill(hostileId)
  await page.keyboard.press("Enter")
  await headline(page, `${hostile} is suspended.`)
  await page.getByText("timer, fires in 2 d").waitFor()
  await page.locator("summary", { hasText: hostile }).click()
  await checkAccess(page)
  assert.strictEqual(await page.locator("img").count(), 0)

  await page.getByRole("button", { name: "Delete" }).click()
  await answer(page, "Delete")
  await page.getByRole("alert").filter({ hasText: "Cannot delete" }).waitFor()
  await checkAccess(page)
  await answer(page, "Cancel")
  await page.getByRole("button", { name: "Interrupt" }).click()
  await answer(page, "Interrupt")
  await headline(page, `${hostile} was interrupted.`)
  await page.getByRole("button", { name: "Delete" }).click()
  await answer(page, "Delete")
  await page.getByText("No workflows match.").waitFor()
  await page.getByLabel("Execution id").fill(hostileId)
  await page.keyboard.press("Enter")
  await page.getByRole("alert").filter({ hasText: "No workflow has the execution id" }).waitFor()
})
