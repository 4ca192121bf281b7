/**
 * Tests, in a real Chromium, the dashboard's controls for faults and members: who is offered them, and which
 * requests they send. A fake server plays a story from `Stories.ts`, in which by default n2 leads five nodes,
 * and n4 has been killed. It records the requests in `changes`.
 *
 * `waitFor` is an assertion too, because it fails if its element does not appear.
 */
import { afterAll, assert } from "vitest"
import { it } from "../../../../tests/support/Browser.ts"
import * as moments from "../support/moments.ts"
import {
  awaitAnimationFrame,
  closeServers,
  editorOf,
  holdRequests,
  lastFrame,
  openKey,
  press,
  serve,
  versionButton
} from "../support/Stories.ts"

afterAll(closeServers)

/** Matches the buttons that inject or repair a fault. */
const faultButtons = /Kill|Pause|Start|Split|Heal|Cut/

it("a server that cannot inject faults, such as a node, shows no buttons for them", async ({ open }) => {
  const page = await open((await serve({ hello: { ...moments.hello, hasFaults: false } })).url)
  await page.getByRole("button", { name: "More about n4" }).waitFor()
  assert.strictEqual(await page.getByRole("button", { name: faultButtons }).count(), 0)
})

it("a read-only page, as in a chaos run, has no buttons for faults, members or keys", async ({ open }) => {
  const hello = { ...moments.hello, hasFaults: false, isReadOnly: true }
  const page = await open((await serve({ hello })).url)
  await openKey(page, "stock/pears")
  await versionButton(page, "96").waitFor()
  assert.isFalse(await editorOf(page, "stock/pears").isEditable())
  assert.strictEqual(await page.getByRole("button", { name: faultButtons }).count(), 0)
  assert.strictEqual(await page.getByRole("button", { name: /Kill|Heal|More|Save|Delete/ }).count(), 0)
})

it("a reader gets no buttons for changes, and is told which roles those need", async ({ open }) => {
  const hello = { ...moments.hello, hasFaults: false, role: "reader" as const }
  const page = await open((await serve({ hello })).url)
  await openKey(page, "stock/pears")
  await page.getByText("To change keys, your certificate needs the role writer.").waitFor()
  await page.getByRole("button", { name: "More about n4" }).click()
  await page
    .getByText("To change the members and the leader, your certificate needs the role operator.")
    .waitFor()
  assert.strictEqual(await page.getByRole("button", { name: /Save|Delete|Remove|Make|Let/ }).count(), 0)
})

it("removing a node is requested only after a confirmation that names the node", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)

  // The user cancels the confirmation.
  await press(page, "More about n4")
  await press(page, "Remove n4")
  await page.getByRole("heading", { name: "Remove n4?" }).waitFor()
  await press(page, "Cancel")
  assert.deepStrictEqual(server.changes, [])

  // The user tries again, and confirms. The button that confirms has the same name as the first.
  await press(page, "More about n4")
  await press(page, "Remove n4")
  await press(page, "Remove n4")
  await page.getByRole("dialog").waitFor({ state: "hidden" })
  assert.deepStrictEqual(server.changes, [["/leader/membership", { _tag: "Remove", nodeId: "n4" }]])
})

it("a late answer to one change does not close the confirmation of the next", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  const release = await holdRequests(page, /membership/)

  // The user confirms the removal of n4, and closes the dialog while the request is pending.
  await press(page, "More about n4")
  await press(page, "Remove n4")
  await press(page, "Remove n4")
  await page.getByText("may still make the change after you close this dialog.").waitFor()
  await press(page, "Close")

  // The answer arrives while the page asks whether to demote n5.
  await press(page, "More about n5")
  await press(page, "Make n5 a learner")
  const answered = page.waitForResponse(/membership/)
  release()
  await answered
  await awaitAnimationFrame(page)

  // That question is still open, so this click confirms it.
  await press(page, "Make n5 a learner")
  await page.getByRole("dialog").waitFor({ state: "hidden" })
  assert.deepStrictEqual(
    server.changes.map(([, change]) => change),
    [
      { _tag: "Remove", nodeId: "n4" },
      { _tag: "Demote", nodeId: "n5" }
    ]
  )
})

it("a click on a link between two nodes cuts it, and another click heals it", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  // A link is the parent of the element with its title. A click returns before its request has arrived, so
  // wait for the response too.
  const clickLink = (title: string) =>
    Promise.all([page.waitForResponse(/faults/), page.getByText(title).locator("..").click({ force: true })])
  const links = [
    ["n1", "n3"],
    ["n3", "n1"]
  ] as const

  await clickLink("Cut the link between n1 and n3")
  server.frame({ ...lastFrame, atMillis: lastFrame.atMillis + 500, cut: links })
  await clickLink("Heal the link between n1 and n3")
  assert.deepStrictEqual(server.changes, [
    ["/faults", { _tag: "Cut", links }],
    ["/faults", { _tag: "Heal", links }]
  ])
})

it("a fault's button is disabled while its request runs, and a double click sends one request", async ({
  open
}) => {
  const server = await serve()
  const page = await open(server.url)
  const kill = page.getByRole("button", { name: "Kill the leader" })
  const awaitEnabled = () => kill.and(page.locator("[aria-disabled=false]")).waitFor()
  const release = await holdRequests(page, /faults/)

  // The user presses the button again while its request is held back.
  await kill.click()
  assert.isTrue(await kill.isDisabled())
  await page.keyboard.press("Enter")
  release()
  await awaitEnabled()

  // The second click of a double click comes after the answer to the first.
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
  await awaitAnimationFrame(page)
  await awaitEnabled()
  assert.deepStrictEqual(server.changes, [["/faults", { _tag: "Kill", node: "n2" }]])
})
