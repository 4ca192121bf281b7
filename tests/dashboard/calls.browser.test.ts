/**
 * Tests the dashboard's form for calls, its view of a table's rows, and the long lists of a state machine's
 * card, in a real browser. One node runs in this process, with a real HTTP server. The tests write
 * screenshots to `packages/dashboard/screenshots`, for a person to look at.
 */
import { Caller, RaftStorage, RaftTransport } from "@effect-raft/core"
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { NodeHttp } from "@effect-raft/node"
import { SqlMachine } from "@effect-raft/sqlite"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { mkdtempDisposableSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import type { Page } from "playwright-core"
import { describe, expect, onTestFinished } from "vitest"
import { checkAccessibility, it, laptop, phone, resize } from "../support/Browser.ts"

class TitleIsAlreadyInTheCatalogue extends Schema.TaggedError<TitleIsAlreadyInTheCatalogue>()(
  "TitleIsAlreadyInTheCatalogue",
  { title: Schema.String }
) {}

/** If these names were not quoted, they would end the page's statement, or select from `books`. */
const oddTable = `x" , books --'?`
const oddColumn = `a "b", ?`

class Library extends SqlMachine.Service<Library>()("app/Library", {
  migrations: [
    `CREATE TABLE books (id INTEGER PRIMARY KEY, title TEXT UNIQUE, copies INTEGER, summary TEXT, cover BLOB);
     WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 120)
     INSERT INTO books (title, copies) SELECT 'Volume ' || n, n % 7 FROM numbers;
     UPDATE books SET summary = replace(hex(zeroblob(500)), '00', 'It was a dark night. '), cover = x'ffd8' WHERE id = 2;
     UPDATE books SET summary = '<b>a  b</b>', copies = 9007199254740993 WHERE id = 3;
     CREATE TABLE loans (book INTEGER);
     CREATE TABLE "x"" , books --'?" ("a ""b"", ?" TEXT PRIMARY KEY) WITHOUT ROWID;
     INSERT INTO "x"" , books --'?" VALUES ('first'), ('second')`
  ],
  commands: {
    AddBook: {
      payload: { title: Schema.String, copies: Schema.Int, summary: Schema.optional(Schema.String) },
      success: Schema.Int,
      error: TitleIsAlreadyInTheCatalogue,
      allow: (_sql, _payload, { id }) =>
        id === "ann" || new AccessDenied({ kind: "Unauthenticated", detail: "log in as a librarian" }),
      apply: (sql, { copies, title }) =>
        sql.get`SELECT 1 FROM books WHERE title = ${title}` === undefined
          ? { success: sql.run`INSERT INTO books (title, copies) VALUES (${title}, ${copies})` }
          : { error: new TitleIsAlreadyInTheCatalogue({ title }) }
    },
    Remind: { payload: { book: Schema.Int }, apply: () => {} },
    LendAll: {
      apply: (_sql, _payload, meta) => {
        for (let book = 1; book <= 120; book++)
          meta.schedule("Remind", { book }, { after: `${book} hours`, key: `book ${book}.` })
      }
    }
  },
  queries: {
    CountBooks: { success: Schema.Int, read: (sql) => sql.all`SELECT id FROM books`.length }
  }
}) {}

/** Starts a node for the running test, and returns the URL of its dashboard. */
const startNode = async (security: NodeHttp.Security = {}) => {
  const node = ManagedRuntime.make(
    Dashboard.layer.pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0", ...security })),
      Layer.provideMerge(
        Library.layer({ nodeId: "n1", members: { n1: "memory:1" }, config: { requestTimeout: "1 minute" } })
      ),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  const countBooks = () => node.runPromise(Caller.asServer(Library.use((library) => library.CountBooks())))
  // This waits for the migration.
  await countBooks()
  return {
    node,
    countBooks,
    url: await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url)))
  }
}

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true })
const press = async (page: Page, ...names: ReadonlyArray<string>) => {
  for (const name of names) await button(page, name).click()
}
const screenshot = (page: Page, name: string) =>
  page.screenshot({ path: join(import.meta.dirname, `../../packages/dashboard/screenshots/${name}.png`) })
const cellsOfColumn = (page: Page, column: number) =>
  page.locator(`.rows td:nth-child(${column})`).allInnerTexts()

it("the form lists the methods, calls one with its example, and shows results and errors", async ({
  open
}) => {
  const { countBooks, url } = await startNode()
  const page = await open(url, { viewport: laptop, expectedStatuses: [400] })
  const answer = page.getByRole("dialog").getByRole("status")
  const payload = page.getByRole("textbox", { name: "Payload of AddBook" })

  // The built-in methods of `effect-raft sql` are not listed.
  await press(page, "Call a method", "AddBook")
  expect(await page.locator(".methods button").allInnerTexts()).toEqual([
    "AddBook",
    "Remind",
    "LendAll",
    "CountBooks"
  ])
  expect(JSON.parse(await payload.inputValue())).toEqual({ title: "example", copies: 1 })
  await page.getByText('Optional: "summary": "example"').waitFor()

  // The first press only warns that the payload is made up.
  await press(page, "Call AddBook")
  await page.getByRole("alert").getByText("The payload is still the example").waitFor()
  expect(await countBooks()).toBe(120)

  // The example works once. The second call gets the method's declared error.
  await press(page, "Call AddBook")
  await answer.getByText("AddBook has succeeded.").waitFor()
  await press(page, "Call AddBook")
  await answer.getByText('"_tag": "TitleIsAlreadyInTheCatalogue"').waitFor()
  await screenshot(page, "call")
  await checkAccessibility(page)

  // The page refuses what is not a JSON object, and the node what the Schema does not accept.
  const mistakes = [
    ["{ title: 1 }", "The payload is not JSON, so nothing was sent"],
    ["[]", "The payload must be a JSON object"],
    ['{ "title": "Emma", "copies": "two" }', "copies: Expected"]
  ] as const
  for (const [json, error] of mistakes) {
    await payload.fill(json)
    await press(page, "Call AddBook")
    await answer.getByText(error).waitFor()
  }
  expect(await countBooks()).toBe(121)

  await press(page, "CountBooks", "Call CountBooks")
  await answer.getByText("121").waitFor()

  // The payload and its error outlast another method and the dialog.
  await press(page, "Close", "Call a method", "AddBook failed")
  await answer.getByText("copies: Expected").waitFor()
  expect(await payload.inputValue()).toContain("Emma")
  await press(page, "Reset")
  expect(await payload.inputValue()).toContain("example")
  await resize(page, phone)
  await screenshot(page, "call-phone")
  await checkAccessibility(page)
})

it("the form calls as an operator or as a web user, whom the method's rule must accept, and says which", async ({
  open
}) => {
  const { countBooks, url } = await startNode()
  // The rule refuses with `Unauthenticated`. The status 401 would make the browser ask for a password.
  const page = await open(url, { viewport: laptop, expectedStatuses: [403] })
  const answer = page.getByRole("dialog").getByRole("status")
  const addBook = async (title: string, user: string) => {
    await page.getByLabel("Payload of AddBook").fill(JSON.stringify({ title, copies: 1 }))
    await page.getByLabel("As the web user").fill(user)
    await press(page, "Call AddBook")
  }
  await press(page, "Call a method", "AddBook")
  await page.getByText("Without an id, you call as an operator").waitFor()

  await addBook("Emma", "bob")
  await answer.getByText('The web user "bob" is refused: log in as a librarian.').waitFor()
  expect(await countBooks()).toBe(120)

  await addBook("Emma", "ann")
  await answer.getByText("It was called as the web user ann.").waitFor()
  await screenshot(page, "call-as-user")

  await addBook("Persuasion", "")
  await answer.getByText("It was called as an operator.").waitFor()
  expect(await countBooks()).toBe(122)
})

it("a lost answer says that a command may have taken effect, but not so of a query", async ({ open }) => {
  const page = await open((await startNode()).url)
  const answer = page.getByRole("dialog").getByRole("status")
  await page.route(/call$/, (route) => route.abort("aborted"))
  await press(page, "Call a method", "AddBook", "Call AddBook", "Call AddBook")
  await answer.getByText("The server did not respond. The change may have been made.").waitFor()
  await press(page, "CountBooks", "Call CountBooks")
  await answer.getByText("The server did not respond.", { exact: true }).waitFor()
})

it("a table's rows are shown in pages, can be sorted, and show each kind of value", async ({ open }) => {
  const page = await open((await startNode()).url, { viewport: laptop })
  await press(page, "books")
  await page.getByText("1–50").waitFor()
  expect(await page.locator(".rows th").allInnerTexts()).toEqual([
    "id",
    "title",
    "copies",
    "summary",
    "cover"
  ])
  expect(await page.locator(".rows tbody tr:nth-child(3) td").allInnerTexts()).toEqual([
    "3",
    "Volume 3",
    "9007199254740993",
    '"<b>a  b</b>"',
    "NULL"
  ])
  await page.getByRole("cell", { name: "x'ffd8'" }).waitFor()
  await screenshot(page, "rows")
  await checkAccessibility(page)

  // A long text is cut, and says so.
  await page.locator(".rows summary").click()
  await page.getByText("This is only the beginning.").waitFor()
  expect(await page.locator(".rows pre").textContent()).toHaveLength(1_000)

  await press(page, "Next")
  await page.getByText("51–100").waitFor()
  await press(page, "Next")
  await page.getByText("101–120").waitFor()
  expect(await cellsOfColumn(page, 1)).toEqual(Array.from({ length: 20 }, (_, index) => `${101 + index}`))
  expect(await button(page, "Next").isDisabled()).toBe(true)

  // Sorting leads back to the first page, and a second click reverses it.
  await press(page, "id")
  await page.locator("[aria-sort=ascending]").waitFor()
  await press(page, "id")
  await page.locator("[aria-sort=descending]").waitFor()
  expect((await cellsOfColumn(page, 1)).slice(0, 2)).toEqual(["120", "119"])
  await resize(page, phone)
  await checkAccessibility(page)

  await press(page, "Close", "loans")
  await page.getByText("The table has no rows.").waitFor()
})

it("the names of a table and a column stay text in the statement, whatever they contain", async ({
  open
}) => {
  const page = await open((await startNode()).url)
  await press(page, oddTable, oddColumn)
  await page.locator("[aria-sort=ascending]").waitFor()
  await press(page, oddColumn)
  await page.locator("[aria-sort=descending]").waitFor()
  expect(await page.locator(".rows td").allInnerTexts()).toEqual(["second", "first"])
})

describe("with a certificate", () => {
  const authority = new Authority()

  it.for([
    { role: "monitor", mayOpen: false, mayCall: false },
    { role: "reader", mayOpen: true, mayCall: false },
    { role: "writer", mayOpen: true, mayCall: false },
    { role: "operator", mayOpen: true, mayCall: true },
    { role: "node", mayOpen: true, mayCall: true }
  ])(
    "of the role $role, reading rows and calling a method, also as a web user, is possible: $mayCall",
    async ({ mayCall, mayOpen, role }, { open }) => {
      using directory = mkdtempDisposableSync(join(tmpdir(), "roles-"))
      const { countBooks, url } = await startNode({
        tls: authority.issue(directory.path, { name: "n1", role: "node" })
      })
      const { certFile, keyFile } = authority.issue(directory.path, { name: "user", role })
      const clientCertificates = [{ origin: url, certPath: certFile, keyPath: keyFile }]
      // The browser does not know the test's CA.
      const page = await open(url, { clientCertificates, ignoreHTTPSErrors: true, expectedStatuses: [403] })
      expect((await page.request.get(url)).status()).toBe(mayOpen ? 200 : 403)

      if (mayCall) {
        await press(page, "Call a method", "AddBook", "Call AddBook", "Call AddBook")
        await page.getByText("AddBook has succeeded.").waitFor()
        await press(page, "Close", "books")
        await page.getByRole("cell", { name: "Volume 50" }).waitFor()
      } else {
        if (mayOpen) {
          for (const action of ["call a method", "see the rows"])
            await page.getByText(`To ${action}, your certificate needs the role operator.`).waitFor()
          expect(await page.locator(".machine button").count()).toBe(0)
        }
        // The node refuses the requests behind the missing buttons too.
        const responses = [
          await page.request.get(`${url}/call/methods`),
          await page.request.post(`${url}/call`, {
            data: { name: "AddBook", payload: { title: "Emma", copies: 1 } }
          }),
          await page.request.post(`${url}/call`, {
            data: { name: "~SqlRead", payload: { statement: "SELECT * FROM books" } }
          })
        ]
        for (const response of responses) expect(await response.json()).toMatchObject({ needed: "operator" })
      }
      expect(await countBooks()).toBe(mayCall ? 121 : 120)

      // Naming a user gives no role further rights, and subjects every role to the user's rules.
      const callAs = async (asUser: string, path: string, name: string, payload: object) => {
        const response = await page.request.post(url + path, { data: { name, payload, asUser } })
        return (await response.json()) as unknown
      }
      const emma = { title: "Emma", copies: 1 }
      const lacksRole = { needed: "operator" }
      const refusal = mayCall ? { error: "PermissionDenied" } : lacksRole
      expect(await callAs("bob", "/call", "AddBook", emma)).toMatchObject(refusal)
      expect(await callAs("ann", "/call/changes", "CountBooks", {})).toMatchObject(refusal)
      expect(await callAs("ann", "/call", "~SqlRead", { statement: "SELECT 1" })).toMatchObject(refusal)
      expect(await callAs("ann", "/call", "AddBook", emma)).toMatchObject(
        mayCall ? { isError: false } : lacksRole
      )
      expect(await countBooks()).toBe(mayCall ? 122 : 120)
      await page.close()
    }
  )
})

it("the schedule has pages, stands still while an item is open, and shows a failure beside its button", async ({
  open
}) => {
  const { node, url } = await startNode()
  await node.runPromise(Caller.asServer(Library.use((library) => library.LendAll())))
  const page = await open(url, { viewport: laptop })
  const row = (book: number) => page.locator(".items summary", { hasText: `book ${book}.` })
  await press(page, "Manage the schedule", "Next")
  await row(100).click()
  await press(page, "Cancel item…")
  await button(page, "Cancel it").scrollIntoViewIfNeeded()
  const position = await button(page, "Cancel it").boundingBox()

  // Somebody else cancels the first timer, which would move all rows up. Two reads of the open item take
  // longer than the list's pause between its reads.
  const headers = { "raft-request": "1" }
  const { items } = (await (await page.request.get(`${url}/schedule?limit=1`, { headers })).json()) as {
    items: Array<{ id: string }>
  }
  await page.request.post(`${url}/schedule/cancel`, { headers, data: { id: items[0]!.id } })
  for (let reads = 0; reads < 3; reads++) await page.waitForResponse(/schedule\/item/)
  expect(await button(page, "Cancel it").boundingBox()).toEqual(position)

  await page.route(/schedule\/cancel/, (route) => route.abort("aborted"), { times: 1 })
  await press(page, "Cancel it")
  const notice = (await page.getByRole("alert").filter({ hasText: "did not respond" }).boundingBox())!
  expect(Math.abs(notice.y - position!.y)).toBeLessThan(100)
  await screenshot(page, "schedule")

  // The second attempt works, and the list moves on.
  await press(page, "Cancel it")
  await row(100).waitFor({ state: "detached" })
  await press(page, "Next")
  await row(120).waitFor()
  await page.getByText("101–118").waitFor()
})

it("a command's long error leaves the other commands their space", async ({ open }) => {
  const { node, url } = await startNode()
  const addEmma = () =>
    node.runPromiseExit(
      Caller.asServer(Library.use((library) => library.AddBook({ title: "Emma", copies: 1 })))
    )
  const page = await open(url, { viewport: laptop })
  const measureData = async () => (await page.locator(".last .data").last().boundingBox())!.width
  await addEmma()
  await page.locator(".last li").waitFor()
  const widthBefore = await measureData()
  await addEmma()
  await page.locator(".last").getByText("TitleIsAlreadyInTheCatalogue").waitFor()
  // The age beside it may have gained a digit.
  expect(await measureData()).toBeGreaterThan(widthBefore - 20)
  await page.locator(".machine").scrollIntoViewIfNeeded()
  await screenshot(page, "machine")
})
