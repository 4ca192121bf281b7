/** What the dashboard shows of an application's state machines. */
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
import { checkAccess, it, phone, resize } from "../support/Browser.ts"
import { reserveBasePort } from "./Cluster.ts"

const base = await reserveBasePort(2)

/** The first call waits for the start of the node and for its migrations. */
const requestTimeout = "1 minute"
const singleNode = { nodeId: "n1", members: { n1: "memory:1" }, config: { requestTimeout } } as const

it("the page shows the release, the migrations, size, tables, commands and schedule of each machine, and why a job fails", async ({
  onTestFinished,
  open
}) => {
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerFailingJobs).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(StateMachine.layer([Shop, Orders, Visits], { ...singleNode, release: "v42" })),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  const hold = (seat: string) =>
    node.runPromiseExit(
      Shop.use((shop) => shop.Hold({ seat })).pipe(Effect.provideService(Caller.Current, Caller.web("ann")))
    )
  await node.runPromise(Orders.use((orders) => orders.Place({ card: "4242" })))
  await node.runPromise(Shop.use((shop) => shop.StartSession({ guest: "ann" })))
  for (const seat of ["a1", "a2"]) await hold(seat)
  await hold("a1")

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  const section = (name: string) => page.locator(".machine", { hasText: name })
  const row = (name: RegExp) => section(Shop.key).getByRole("row", { name }).waitFor()
  const table = (hasText: RegExp) => page.locator(".tables li", { hasText }).waitFor()
  await row(/^Hold 0 [\d.]+ m?s [\d.]+ m?s 3 1$/)
  await table(/^seats 2$/)
  await page.locator(".releases li", { hasText: /^n1 v42 \w+$/ }).waitFor()
  const status = () => ({ lagMillis: 61_500, problem: "it cannot write a segment" })
  const archiver = { status, onApplied: () => {}, onConfirmed: () => {}, onOutvoted: () => {} }
  node.runFork(
    RaftNode.use((raft) => raft["~archive"].attach(archiver)).pipe(
      Effect.andThen(Effect.never),
      Effect.scoped
    )
  )
  await page.locator(".archive", { hasText: /is 61.5 s old.*n1: it cannot write a segment/ }).waitFor()
  await section(Shop.key).getByText("1 migration applied").waitFor()
  await section(Visits.key).getByText("version 0").waitFor()
  await section(Shop.key)
    .locator(".last li", { hasText: /^Hold.*SeatTaken/ })
    .waitFor()
  await section(Shop.key)
    .locator(".schedule li", { hasText: /^Releasehold a2in \d+ min$/ })
    .waitFor()
  await hold("a3")
  await table(/^seats 3$/)
  for (const text of ["n1 has counted none since it started", "1 B of state"])
    await section(Visits.key).getByText(text).waitFor()
  for (const text of [/^3 items, \d+ B$/, "the card 4242 was declined"])
    await section(Orders.key).getByText(text).waitFor()
  await checkAccess(page)
  await resize(page, phone)
  await checkAccess(page)
  await page.close()
})

it("a follower's page shows its own queries, and its most expensive statement opens to its plan", async ({
  onTestFinished,
  open
}) => {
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
  await Promise.all(nodes.map((node) => node.runPromise(Ledger.use((ledger) => ledger.Move()))))
  const { role } = await nodes[0]!.runPromise(RaftNode.use(({ status }) => status))
  const follower = nodes[role === "Leader" ? 1 : 0]!
  await follower.runPromise(
    Ledger.use((ledger) => Effect.all([ledger.Report(), ledger.Report(), Effect.flip(ledger.Changing())]))
  )

  const page = await open(await follower.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  await page.getByText(`answered by ${role === "Leader" ? "n1" : "n2"} as the leader`).waitFor()
  for (const name of [/^Report 0 [\d.]+ m?s [\d.]+ m?s 2 0$/, /^Changing .* 1 1 1 threw$/])
    await page.locator(".queries").getByRole("row", { name }).waitFor()
  const first = page.locator(".statements details").first()
  await first.locator("summary").click()
  await first.getByText("SCAN accounts").waitFor()
  await checkAccess(page)
  await resize(page, phone)
  await checkAccess(page)
  await page.close()
})

it("60 tables and commands with long names use the card's width, and fit on one screen below the charts", async ({
  onTestFinished,
  open
}) => {
  const count = 60
  const kinds = [
    ["users", "AddUser"],
    ["invoice_line_items", "AddInvoiceLine"],
    ["teams", "CreateTeam"],
    ["audit_events", "RecordEvent"],
    ["projects", "CreateProject"],
    ["comments", "Comment"],
    ["webhook_deliveries", "DeliverWebhook"],
    ["organization_membership_invitation_reminders", "RemindOfMembershipInvitation"]
  ] as const
  const names = Array.from({ length: count }, (_, at) => {
    const [table, command] = kinds[at % kinds.length]!
    return { table: `${table}_${at}`, command: `${command}${at}` }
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
  for (const { command } of names) await node.runPromise(Large.use((large) => large[command]!()))

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  const measure = async (selector: string) => (await page.locator(selector).boundingBox())!
  await page.getByText(names.at(-1)!.table).waitFor()
  const card = await measure(".machine")
  expect((await measure(".past")).y).toBeLessThan(card.y)
  expect(card.height).toBeLessThan(page.viewportSize()!.height * 0.75)
  expect(await page.locator(".tables li").count()).toBe(count)
  const sixteenth = await measure(".tables li:nth-child(16)")
  expect(sixteenth.x).toBeGreaterThan(card.x + card.width / 2)
  expect(sixteenth.y + sixteenth.height).toBeLessThan(card.y + card.height)

  await resize(page, phone)
  for (const part of [".tables", ".commands"])
    expect((await measure(part)).height).toBeLessThan(phone.height / 2)
  await checkAccess(page)
  await page.close()
})

it("an operator reads why a job has failed, retries it, cancels another, and pauses and resumes their name", async ({
  onTestFinished,
  open
}) => {
  const server = { isDown: true, delivered: [] }
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerDelivery(server)).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(Post.layer(singleNode)),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  const send = (to: string) => node.runPromise(Post.use((post) => post.Send({ to })))
  for (const to of ["ann", "bob"]) await send(to)

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  const dialog = page.getByRole("dialog")
  const click = (name: string) => page.getByRole("button", { name, exact: true }).click()
  const row = (text: string) => dialog.locator("summary", { hasText: text })
  await click("Manage the schedule")
  await dialog.getByLabel("State").selectOption("Cron")
  await row("30 2 29 2 * Europe/Berlin").waitFor()
  await dialog.getByLabel("State").selectOption("Failed")
  await row("the mail server of ann answered 503").click()
  await dialog.getByText('"to": "ann"').waitFor()
  expect(await page.content()).not.toContain(secret)
  await checkAccess(page)

  await row("bob").waitFor()
  server.isDown = false
  await click("Retry")
  await row("ann").waitFor({ state: "detached" })
  await resize(page, phone)
  await row("bob").click()
  await click("Cancel item…")
  await checkAccess(page)
  await click("Cancel it")
  await dialog.getByText("No items match.").waitFor()

  await dialog.getByLabel("State").selectOption("Pending")
  await dialog.getByLabel("Name").selectOption("Deliver")
  await click("Pause Deliver")
  await dialog.getByText("Paused Deliver.").waitFor()
  await send("eve")
  await row("paused").waitFor()
  expect(server.delivered).toEqual(["ann"])
  await click("Resume Deliver")
  await dialog.getByText("No items match.").waitFor()
  expect(server.delivered).toEqual(["ann", "eve"])
  await page.close()
})

it("after a rollback, the page says which migration is running and for how long, until it has finished", async ({
  onTestFinished,
  open
}) => {
  const directory = mkdtempSync(join(tmpdir(), "migration-"))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  const start = (machine: typeof First) =>
    ManagedRuntime.make(
      Dashboard.layer.pipe(
        Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
        Layer.provideMerge(machine.layer(singleNode)),
        Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory }), Logger.layer([])])
      )
    )
  const define = (...later: ReadonlyArray<{ name: string; sql: string }>) =>
    SqlMachine.Service<"Notes">()("app/Notes", {
      migrations: ["CREATE TABLE notes (text TEXT)", ...later],
      commands: { Touch: { apply: () => {} } }
    })
  const First = define()
  const first = start(First)
  await first.runPromise(First.use((notes) => notes.Touch()))
  await first.dispose()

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
  const second = start(define({ name: "by_text", sql: "CREATE INDEX by_text ON notes (text)" }))
  await second.context()
  await vi.waitUntil(() => spy.mock.calls.length > 0, { timeout: 60_000 })
  await second.dispose()
  const node = start(First)
  onTestFinished(() => node.dispose())

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  await page.getByText("n1 leads, but writes wait for a migration.").waitFor()
  const notice = page.locator(".migration")
  await notice.getByText(/^n1 has been running migration 2 \(by_text\) of app\/Notes for [1-9]/).waitFor()
  await checkAccess(page)
  await resize(page, phone)
  await checkAccess(page)
  mayFinish.openUnsafe()
  await notice.waitFor({ state: "detached" })
  await page.getByText("2 migrations applied").waitFor()
  await page.close()
})
