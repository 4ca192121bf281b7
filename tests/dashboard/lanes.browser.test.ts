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
import { expect } from "vitest"
import { checkAccessibility, it, phone, resize } from "../support/Browser.ts"
import { layerLanes, Tenants } from "../support/fixtures/machines/Tenants.ts"

it("an operator can see throttled jobs, and pause, resume and cancel one lane", async ({
  onTestFinished,
  open
}) => {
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
  // This key is too long for its column, and would mean something in HTML and in a URL.
  const odd = `<img src=x>&name=#${"long".repeat(50)}`
  const send = (tenant: string) =>
    node.runPromise(Tenants.use((tenants) => tenants.Send({ tenant, isBroken: false })))
  for (const tenant of [odd, odd, "acme"]) await send(tenant)

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  const dialog = page.getByRole("dialog")
  const button = (name: string) => page.getByRole("button", { name, exact: true })
  const row = (text: string) => dialog.locator("summary", { hasText: text })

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
  await dialog.getByText("Cancelled 3 jobs.").waitFor()
  const remaining = await node.runPromise(RaftNode.use((raft) => raft.scheduled()))
  expect(remaining.map(({ lane }) => lane)).toEqual(["acme"])
  await page.close()
})
