/**
 * Tests the dashboard's views of workflows in a real browser. One node runs in this process, with Effect's
 * workflow engine and 10,000 workflows. Two of them have really run: an order that has failed, and a
 * suspended workflow with a hostile name. The others are written straight into the state machine.
 *
 * The tests share that node and change its workflows, so their order matters. `checkAccessibility` fails if
 * the page scrolls sideways or breaks a rule of accessibility.
 */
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
import { checkAccessibility, it, looks, phone, tabTo } from "../support/Browser.ts"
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

/**
 * A text that would inject an image if the page took it for HTML, and widen the page if it could not wrap.
 */
const hostileText = `<img src=x onerror=alert(1)>${"W".repeat(120)}`
const Hostile = Workflow.make(hostileText, definition)

/** While this is true, every attempt to charge an order fails. The test of the retry clears it. */
let isBankDown = true
const bankError = "the bank answered 503 Service Unavailable"

const workflows = Layer.merge(
  // An order has two activities with a durable timer between them. The charge gets three attempts.
  Order.toLayer(() =>
    Effect.gen(function* () {
      yield* Activity.make({ name: "reserve", execute: Effect.sleep("100 millis") })
      yield* DurableClock.sleep({ name: "cool off", duration: "300 millis", inMemoryThreshold: 0 })
      const receipt = yield* Activity.make({
        name: "charge",
        success: Schema.String,
        error: PaymentFailed,
        execute: Effect.delay(
          Effect.suspend(() =>
            isBankDown ? new PaymentFailed({ message: bankError }) : Effect.succeed("R-1042")
          ),
          "100 millis"
        )
      }).pipe(Activity.retry({ times: 2 }))
      return { receipt }
    })
  ),
  // This workflow repeats the hostile text in an activity's name and error, and then stays suspended.
  Hostile.toLayer(() =>
    Effect.gen(function* () {
      const execute = Effect.fail(new PaymentFailed({ message: hostileText }))
      yield* Effect.ignore(Activity.make({ name: hostileText, error: PaymentFailed, execute }))
      yield* DurableClock.sleep({ name: "reminder", duration: "3 days" })
      return { receipt: "" }
    })
  )
)

const directory = await mkdtemp(path.join(tmpdir(), "effect-raft-dashboard-"))
const base = await reserveBasePort(3)
/** The offsets are 1 for Raft's peers, 2 for HTTP, and 3 for the workflow runner. */
const address = (offset: number) => `127.0.0.1:${base + offset}`
const url = `http://${address(2)}/`
const options = { nodeId: "n1", members: { n1: address(1) }, directory, http: address(2) }
const node = ManagedRuntime.make(
  Layer.merge(workflows, Dashboard.layer).pipe(
    Layer.provideMerge(RaftRunner.layer({ runner: address(3) })),
    Layer.provideMerge(NodeRaft.layer(ClusterMachine, options))
  )
)

/**
 * Makes a distinct id that looks like a real execution id, by multiplying with a large odd number and keeping
 * 32 hex digits.
 */
const executionIdOf = (index: number) =>
  (BigInt(index + 1) * 0x9e3779b97f4a7c15f39cc0605cedc835n).toString(16).slice(-32)

/**
 * The workflows that bring the total to 10,000, oldest first. 2,500 of them are refunds, and none has failed.
 */
const fillers = Array.from({ length: 9_998 }, (_, index): StoredWorkflows.Stored => ({
  name: ["Order", "Refund", "Order", "Newsletter"][index % 4]!,
  id: executionIdOf(index),
  state: index % 7 === 0 ? "suspended" : "completed"
}))

/** The number of workflows on a page of the list, which shows the newest first. */
const pageSize = 25

/** The execution id of the hostile workflow, which `beforeAll` sets. */
let hostileId = ""

beforeAll(async () => {
  // The failed order is the oldest workflow, so it is on the last of the list's 400 pages.
  await node.runPromise(Effect.flip(Order.execute({ customer: "ann" })))
  hostileId = await node.runPromise(Hostile.execute({ customer: hostileText }, { discard: true }))
  await node.runPromise(StoredWorkflows.save(fillers))
})
afterAll(async () => {
  await node.dispose()
  await rm(directory, { recursive: true })
})

const waitForHeadline = (page: Page, name: string) => page.getByRole("heading", { level: 1, name }).waitFor()
/** The rows of the list. Each is a link to one workflow. */
const rows = (page: Page) => page.locator(".runs a")
/** Activates a button or link with the keyboard. */
const press = async (page: Page, name: string) => {
  await tabTo(page, name)
  await page.keyboard.press("Enter")
}
const clickInDialog = (page: Page, name: string) =>
  page.getByRole("dialog").getByRole("button", { name }).click()

// The looks are tested first, because they need the failed order, which the next test retries.
it.for(looks)(
  "the list and a workflow's details fit the screen and are accessible: width $width, $colorScheme",
  async (look, { open }) => {
    const page = await open(`${url}#workflows`, look)
    await rows(page)
      .nth(pageSize - 1)
      .waitFor()
    // Wait for the list of runners too. The only runner holds all shards, and 300 is Effect's default number.
    await page.getByText("300 shards").waitFor()
    await checkAccessibility(page)

    // Open the failed order, and the last attempt of its charge.
    await page.getByRole("link", { name: "1 Failed" }).click()
    await rows(page).filter({ hasText: bankError }).click()
    await page.getByText("attempt 3").click()
    await checkAccessibility(page)
  }
)

it("an operator can find the one failed workflow among 10,000, read its error, and complete it with a retry", async ({
  open
}) => {
  // Filter the list by the state "Failed".
  const page = await open(url)
  await page.getByRole("link", { name: "Workflows" }).click()
  await waitForHeadline(page, "One workflow has failed.")
  await page.getByRole("link", { name: "10,000 All" }).waitFor()
  await press(page, "1 Failed")
  await rows(page).filter({ hasText: bankError }).waitFor()
  assert.strictEqual(await rows(page).count(), 1)

  // The details show the error, and each step that has run.
  await rows(page).press("Enter")
  await waitForHeadline(page, "Order has failed.")
  assert.include(await page.getByRole("region", { name: "Error" }).innerText(), `PaymentFailed: ${bankError}`)
  assert.deepStrictEqual(await page.locator(".label").allTextContents(), [
    "reserve activity",
    "cool off timer",
    "charge activity",
    "charge activity, attempt 2",
    "charge activity, attempt 3"
  ])

  // Repair the bank, and retry. The second "Retry" is the confirmation in the dialog.
  isBankDown = false
  await press(page, "Retry")
  await page.getByRole("dialog").waitFor()
  await press(page, "Retry")
  await waitForHeadline(page, "Order has completed.")
  assert.include(await page.getByRole("region", { name: "Result" }).innerText(), '"receipt": "R-1042"')

  // The address leads to the same workflow after a reload, and the list no longer reports a failure.
  await page.reload()
  await waitForHeadline(page, "Order has completed.")
  await page.getByRole("link", { name: "Back to the list" }).click()
  await waitForHeadline(page, "No workflow has failed.")
})

it("the list can be filtered by name and by age, and read page by page", async ({ open }) => {
  const page = await open(`${url}#workflows`)
  const refundsNewestFirst = fillers.filter(({ name }) => name === "Refund").toReversed()
  await page.getByLabel("Name").selectOption("Refund")
  await page.getByRole("link", { name: "2,500 All" }).waitFor()
  await rows(page)
    .filter({ hasText: refundsNewestFirst[pageSize - 1]!.id })
    .waitFor()

  // Go to the second page, and return with the browser's back button.
  await page.getByRole("button", { name: "Older" }).click()
  await rows(page).first().filter({ hasText: refundsNewestFirst[pageSize]!.id }).waitFor()
  await page.goBack()
  await rows(page).first().filter({ hasText: refundsNewestFirst[0]!.id }).waitFor()

  // All workflows were started just now.
  await page.getByLabel("Started").selectOption("Over a day ago")
  await page.getByText("No workflows match.").waitFor()
})

// This test makes its own page. The node refuses some of its requests, the browser reports that on the
// console, and `open` would fail the test for it.
it("a suspended workflow with HTML in its name is shown as plain text, and can be deleted only after it is interrupted", async ({
  browser,
  onTestFinished
}) => {
  const page = await browser.newPage({ viewport: phone })
  page.setDefaultTimeout(timeoutMillis)
  onTestFinished(() => page.close())

  // Find the workflow by its name, and then by its id.
  await page.goto(`${url}#workflows?${new URLSearchParams({ name: hostileText }).toString()}`)
  await rows(page).filter({ hasText: hostileText }).waitFor()
  await checkAccessibility(page)
  await page.getByLabel("Execution id").fill(hostileId)
  await page.keyboard.press("Enter")
  await waitForHeadline(page, `${hostileText} is suspended.`)

  // Less than three whole days are left on its timer. Even with the activity's error open, the page has no
  // image.
  await page.getByText("timer, fires in 2 d").waitFor()
  await page.locator("summary", { hasText: hostileText }).click()
  await checkAccessibility(page)
  assert.strictEqual(await page.locator("img").count(), 0)

  // The node refuses to delete a suspended workflow, and the page says so.
  await page.getByRole("button", { name: "Delete" }).click()
  await clickInDialog(page, "Delete")
  await page.getByRole("alert").filter({ hasText: "Cannot delete" }).waitFor()
  await checkAccessibility(page)
  await clickInDialog(page, "Cancel")

  // Interrupt it, and delete it.
  await page.getByRole("button", { name: "Interrupt" }).click()
  await clickInDialog(page, "Interrupt")
  await waitForHeadline(page, `${hostileText} was interrupted.`)
  await page.getByRole("button", { name: "Delete" }).click()
  await clickInDialog(page, "Delete")

  // Neither its name nor its id finds it any more.
  await page.getByText("No workflows match.").waitFor()
  await page.getByLabel("Execution id").fill(hostileId)
  await page.keyboard.press("Enter")
  await page.getByRole("alert").filter({ hasText: "No workflow has the execution id" }).waitFor()
})
