/**
 * Tests what the dashboard shows of an application's state machines, each of which has a card on the page.
 * The browser and the HTTP servers are real. The nodes run in this process, with an in-memory transport.
 *
 * Most checks are calls of `waitFor`, which fail if the element does not appear in time. `checkAccessibility`
 * fails if the page scrolls sideways or breaks a rule of accessibility.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Caller, RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { DatabaseFiles } from "@effect-raft/core/internal/machines/database/DatabaseFiles"
import { NodeHttp } from "@effect-raft/node"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { expect, vi } from "vitest"
import { Shop } from "../../examples/shop/src/Shop.ts"
import { layerFailingJobs, Orders, Visits } from "../support/fixtures/machines/Machines.ts"
import { layerDelivery, Post, secret } from "../support/fixtures/machines/Post.ts"
import { makeLedger } from "../support/fixtures/Ledger.ts"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { checkAccessibility, it, phone, resize } from "../support/Browser.ts"
import { reserveBasePort } from "./Cluster.ts"

const base = await reserveBasePort(2)

/**
 * The timeout is long, because the first call has to wait until the node has started and run its migrations.
 */
const requestTimeout = "1 minute"
const singleNode = { nodeId: "n1", members: { n1: "memory:1" }, config: { requestTimeout } } as const

/** Returns the URL of a node's HTTP server, which serves the dashboard. */
const dashboardUrl = NodeHttp.Server.use(({ url }) => Effect.succeed(url))

it("the page shows a node's release and archive, and the version, size, tables, commands and schedule of its state machines", async ({
  onTestFinished,
  open
}) => {
  // Shop is a SQL machine. Orders and Visits are in-memory state machines, and every job of Orders fails.
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerFailingJobs).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(StateMachine.layer([Shop, Orders, Visits], { ...singleNode, release: "v42" })),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())

  // Give the page something to show. Of the three holds, the last fails because its seat is taken. Visits
  // gets no call.
  const hold = (seat: string) =>
    node.runPromiseExit(
      Shop.use((shop) => shop.Hold({ seat })).pipe(Effect.provideService(Caller.Current, Caller.web("ann")))
    )
  await node.runPromise(Orders.use((orders) => orders.Place({ card: "4242" })))
  await node.runPromise(Shop.use((shop) => Caller.asServer(shop.StartSession({ guest: "ann" }))))
  for (const seat of ["a1", "a2"]) await hold(seat)
  await hold("a1")

  const page = await open(await node.runPromise(dashboardUrl))
  const cardOf = (machineName: string) => page.locator(".machine", { hasText: machineName })
  const waitForTable = (nameAndRowCount: RegExp) =>
    page.locator(".tables li", { hasText: nameAndRowCount }).waitFor()

  // The columns of a command are its name, calls per second, p50, p99, calls and failed calls.
  await cardOf(Shop.key)
    .getByRole("row", { name: /^Hold 0 [\d.]+ m?s [\d.]+ m?s 3 1$/ })
    .waitFor()
  await waitForTable(/^seats 2$/)
  await page.locator(".releases li", { hasText: /^n1 v42 \w+$/ }).waitFor()

  // Attach a fake archiver, which only reports that the archive is behind, and why.
  const status = () => ({ lagMillis: 61_500, problem: "it cannot write a segment" })
  const archiver = { status, onApplied: () => {}, onConfirmed: () => {}, onOutvoted: () => {} }
  node.runFork(
    RaftNode.use((raft) => raft["~archive"].attach(archiver)).pipe(
      Effect.andThen(Effect.never),
      Effect.scoped
    )
  )
  await page.locator(".archive", { hasText: /is 61.5 s old.*n1: it cannot write a segment/ }).waitFor()

  // A SQL machine has migrations where an in-memory state machine has a version.
  await cardOf(Shop.key).getByText("1 migration applied").waitFor()
  await cardOf(Visits.key).getByText("version 0").waitFor()

  // The latest commands include the failed hold, and the schedule has the timer that will release seat a2.
  // The pattern runs that timer's cells together: its command "Release", its key "hold a2", and when it is
  // due.
  await cardOf(Shop.key)
    .locator(".last li", { hasText: /^Hold.*SeatTaken/ })
    .waitFor()
  await cardOf(Shop.key)
    .locator(".schedule li", { hasText: /^Releasehold a2in \d+ min$/ })
    .waitFor()

  // The open page follows a further write.
  await hold("a3")
  await waitForTable(/^seats 3$/)

  // Visits has had no command, and its state is one byte. The order has scheduled two timers and the failing
  // job.
  for (const text of ["n1 has counted none since it started", "1 B of state"])
    await cardOf(Visits.key).getByText(text).waitFor()
  for (const text of [/^3 items, \d+ B$/, "the card 4242 was declined"])
    await cardOf(Orders.key).getByText(text).waitFor()

  await checkAccessibility(page)
  await resize(page, phone)
  await checkAccessibility(page)
  await page.close()
})

it("a follower's page shows the queries that it has run, and the plan of its most expensive statement", async ({
  onTestFinished,
  open
}) => {
  // Start two nodes. Each announces its HTTP address, so that the follower can fetch the counts of commands
  // from the leader.
  const Ledger = makeLedger()
  const members = { n1: "memory:1", n2: "memory:2" }
  const network = ManagedRuntime.make(RaftTransport.layerMemory)
  const transport = Layer.succeedContext(await network.context())
  const addresses = { n1: `127.0.0.1:${base + 101}`, n2: `127.0.0.1:${base + 102}` }
  const config = { electionTimeout: "3 seconds", requestTimeout } as const
  const nodes = (["n1", "n2"] as const).map((nodeId) =>
    ManagedRuntime.make(
      Dashboard.layer.pipe(
        Layer.provideMerge(NodeHttp.layer({ listen: addresses[nodeId] })),
        Layer.provideMerge(
          Ledger.layer({ nodeId, members, config, attributes: { http: `http://${addresses[nodeId]}` } })
        ),
        Layer.provide([transport, RaftStorage.layerMemory, Logger.layer([])])
      )
    )
  )
  for (const runtime of [network, ...nodes]) onTestFinished(() => runtime.dispose())

  // Run a command through each node, and three queries on the follower. `Report` scans the table of accounts,
  // and `Changing` always fails.
  await Promise.all(
    nodes.map((node) => node.runPromise(Ledger.use((ledger) => Caller.asServer(ledger.Move()))))
  )
  const { role } = await nodes[0]!.runPromise(RaftNode.use(({ status }) => status))
  const leaderId = role === "Leader" ? "n1" : "n2"
  const follower = nodes[leaderId === "n1" ? 1 : 0]!
  await follower.runPromise(
    Ledger.use((ledger) =>
      Caller.asServer(Effect.all([ledger.Report(), ledger.Report(), Effect.flip(ledger.Changing())]))
    )
  )

  const page = await open(await follower.runPromise(dashboardUrl))
  await page.getByText(`answered by ${leaderId} as the leader`).waitFor()
  // The columns are the name, calls per second, p50, p99, calls and failed calls, followed by how many of
  // those threw.
  for (const name of [/^Report 0 [\d.]+ m?s [\d.]+ m?s 2 0$/, /^Changing .* 1 1 1 threw$/])
    await page.locator(".queries").getByRole("row", { name }).waitFor()

  // The statements are sorted by their total time. A click on one reveals its plan.
  const mostExpensive = page.locator(".statements details").first()
  await mostExpensive.locator("summary").click()
  await mostExpensive.getByText("SCAN accounts").waitFor()

  // The longest heading fits into its column.
  const heading = page.getByRole("columnheader", { name: "in child process" })
  expect(await heading.evaluate((cell) => cell.scrollWidth - cell.clientWidth)).toBe(0)

  await checkAccessibility(page)
  await resize(page, phone)
  await checkAccessibility(page)
  await page.close()
})

it("the card of a state machine with 60 tables and commands is below the charts, has several columns, and fits on a screen", async ({
  onTestFinished,
  open
}) => {
  // Define a state machine whose names have realistic lengths, from short to very long.
  const count = 60
  const namePairs = [
    ["users", "AddUser"],
    ["invoice_line_items", "AddInvoiceLine"],
    ["teams", "CreateTeam"],
    ["audit_events", "RecordEvent"],
    ["projects", "CreateProject"],
    ["comments", "Comment"],
    ["webhook_deliveries", "DeliverWebhook"],
    ["organization_membership_invitation_reminders", "RemindOfMembershipInvitation"]
  ] as const
  const names = Array.from({ length: count }, (_, index) => {
    const [table, command] = namePairs[index % namePairs.length]!
    return { table: `${table}_${index}`, command: `${command}${index}` }
  })
  class Large extends SqlMachine.Service<Large>()("app/Large", {
    migrations: [names.map(({ table }) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY)`).join(";")],
    commands: Object.fromEntries(names.map(({ command }) => [command, { apply: () => {} }]))
  }) {}
  const node = ManagedRuntime.make(
    Dashboard.layer.pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(Large.layer(singleNode)),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  // The page lists only the commands that have run.
  for (const { command } of names) await node.runPromise(Large.use((large) => large[command]!()))

  const page = await open(await node.runPromise(dashboardUrl))
  const measure = async (selector: string) => (await page.locator(selector).boundingBox())!
  await page.getByText(names.at(-1)!.table).waitFor()

  // On a desktop, the card comes after the charts, and takes less than three quarters of the screen's height.
  const card = await measure(".machine")
  const charts = await measure(".past")
  expect(charts.y).toBeLessThan(card.y)
  expect(card.height).toBeLessThan(page.viewportSize()!.height * 0.75)
  expect(await page.locator(".tables li").count()).toBe(count)
  // The tables form a grid that scrolls. The sixteenth is in the right half of the card, and not below its
  // end, which shows that the grid has several columns.
  const sixteenth = await measure(".tables li:nth-child(16)")
  expect(sixteenth.x).toBeGreaterThan(card.x + card.width / 2)
  expect(sixteenth.y + sixteenth.height).toBeLessThan(card.y + card.height)

  // On a phone, neither list takes half of the screen's height.
  await resize(page, phone)
  for (const part of [".tables", ".commands"])
    expect((await measure(part)).height).toBeLessThan(phone.height / 2)
  await checkAccessibility(page)
  await page.close()
})

it("an operator can read why a job has failed, retry it, cancel another, and pause and resume all jobs of one name", async ({
  onTestFinished,
  open
}) => {
  // Each letter schedules a job named Deliver. The fake mail server is down, so the jobs for ann and bob
  // fail.
  const mailServer = { isDown: true, delivered: [] }
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerDelivery(mailServer)).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(Post.layer(singleNode)),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  const send = (to: string) => node.runPromise(Post.use((post) => post.Send({ to })))
  for (const to of ["ann", "bob"]) await send(to)

  const page = await open(await node.runPromise(dashboardUrl))
  const dialog = page.getByRole("dialog")
  const click = (name: string) => page.getByRole("button", { name, exact: true }).click()
  const row = (text: string) => dialog.locator("summary", { hasText: text })

  // The dialog lists the cron of Post, and the failed jobs. It shows a job's payload, except for the secret
  // in it.
  await click("Manage the schedule")
  await dialog.getByLabel("State").selectOption("Cron")
  await row("30 2 29 2 * Europe/Berlin").waitFor()
  await dialog.getByLabel("State").selectOption("Failed")
  await row("the mail server of ann answered 503").click()
  await dialog.getByText('"to": "ann"').waitFor()
  expect(await page.content()).not.toContain(secret)
  await checkAccessibility(page)

  // Repair the mail server, and retry ann's job, whose row is still open.
  await row("bob").waitFor()
  mailServer.isDown = false
  await click("Retry")
  await row("ann").waitFor({ state: "detached" })

  // Cancel bob's job, on a phone. A double click must not try to cancel it twice.
  await resize(page, phone)
  await row("bob").click()
  await click("Cancel item…")
  await checkAccessibility(page)
  await page.getByRole("button", { name: "Cancel it", exact: true }).dblclick()
  await dialog.getByText("No items match.").waitFor()
  expect(await dialog.getByRole("status").textContent()).toMatch(/^Deliver \(\S+\) was cancelled\.$/)

  // While Deliver is paused, a new job waits. It runs when the operator resumes that name.
  await dialog.getByLabel("State").selectOption("Pending")
  await dialog.getByLabel("Name").selectOption("Deliver")
  await click("Pause Deliver")
  await dialog.getByText("Paused Deliver.").waitFor()
  await send("eve")
  await row("paused").waitFor()
  expect(mailServer.delivered).toEqual(["ann"])
  await click("Resume Deliver")
  await dialog.getByText("No items match.").waitFor()
  expect(mailServer.delivered).toEqual(["ann", "eve"])
  await page.close()
})

it("after a rollback to an older release, the page shows the newer release's running migration until it has finished", async ({
  onTestFinished,
  open
}) => {
  const directory = mkdtempSync(join(tmpdir(), "migration-"))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  const defineNotes = (...laterMigrations: ReadonlyArray<{ name: string; sql: string }>) =>
    SqlMachine.Service<"Notes">()("app/Notes", {
      migrations: ["CREATE TABLE notes (text TEXT)", ...laterMigrations],
      commands: { Touch: { apply: () => {} } }
    })
  const OldNotes = defineNotes()
  const startNode = (machine: typeof OldNotes) =>
    ManagedRuntime.make(
      Dashboard.layer.pipe(
        Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
        Layer.provideMerge(machine.layer(singleNode)),
        Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory }), Logger.layer([])])
      )
    )

  // Run the old release, which applies the first migration.
  const original = startNode(OldNotes)
  await original.runPromise(OldNotes.use((notes) => notes.Touch()))
  await original.dispose()

  // From now on, a migration hangs until the test opens this latch.
  const mayFinish = Latch.makeUnsafe()
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its `this`
  const { prepareMigration } = DatabaseFiles.prototype
  const spy = vi.spyOn(DatabaseFiles.prototype, "prepareMigration").mockImplementation(function (
    this: DatabaseFiles,
    plan
  ) {
    return mayFinish.whenOpen(prepareMigration.call(this, plan))
  })
  onTestFinished(() => spy.mockRestore())

  // Run the new release until its migration has begun.
  const upgraded = startNode(defineNotes({ name: "by_text", sql: "CREATE INDEX by_text ON notes (text)" }))
  await upgraded.context()
  await vi.waitUntil(() => spy.mock.calls.length > 0, { timeout: 60_000 })
  await upgraded.dispose()

  // Roll back. The old release doesn't define the migration, but finds it in the log, and so runs it again.
  const rolledBack = startNode(OldNotes)
  onTestFinished(() => rolledBack.dispose())
  const page = await open(await rolledBack.runPromise(dashboardUrl))
  await page.getByText("n1 leads, but writes wait for a migration.").waitFor()
  const notice = page.locator(".migration")
  await notice.getByText(/^n1 has been running migration 2 \(by_text\) of app\/Notes for [1-9]/).waitFor()
  await checkAccessibility(page)
  await resize(page, phone)
  await checkAccessibility(page)

  // Let the migration finish.
  mayFinish.openUnsafe()
  await notice.waitFor({ state: "detached" })
  await page.getByText("2 migrations applied").waitFor()
  await page.close()
})
