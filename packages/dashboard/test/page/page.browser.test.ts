/**
 * Tests the built dashboard page in a real Chromium. There is no cluster: a `FakeServer` sends the events of
 * a _story_, has a small key-value store, and records in `changes` the writes that the page requests.
 *
 * A story has a _hello_ (the cluster, and what the user may do), _notes_ (events such as elections), _frames_
 * (the state of all nodes at one moment), and the writes that fill the store. The default story is the sample
 * in `moments.ts`. At its end, n2 leads five nodes, of which n4 has been killed.
 *
 * `waitFor` is an assertion too, because it fails if its element does not appear. `checkAccessibility` fails
 * if the page scrolls sideways or breaks a rule of accessibility. The first tests also write screenshots to
 * `packages/dashboard/screenshots`, for a person to look at.
 */
import * as path from "node:path"
import type { Page } from "playwright-core"
import { afterAll, assert, describe } from "vitest"
import { checkAccessibility, it, looks, phone, resize } from "../../../../tests/support/Browser.ts"
import { unambiguous } from "../../page/format.ts"
import type { Frame } from "../../src/internal/Contract.ts"
import * as FakeServer from "../support/FakeServer.ts"
import * as moments from "../support/moments.ts"

const screenshots = path.resolve(import.meta.dirname, "../../screenshots")

/**
 * The default content of the store, as key, value and revision (the log index of the write). The high
 * revisions lie near the end of the sample's log. Most tests edit "stock/pears", whose only value is "96".
 */
const sampleWrites = [
  ["config/checkout", '{ "tax": 0.19 }', 12],
  ["config/shipping", '{ "free": 50 }', 40],
  ["stock/apples", "500", 1_046_000],
  ["stock/apples", "421", 1_050_000],
  ["cart/8812", "3 items", 1_120_000],
  ["cart/8813", "1 item", 1_140_100],
  ["stock/plums", "0", 1_145_100],
  ["stock/apples", "415", 1_131_000],
  ["stock/apples", "413", 1_142_000],
  ["stock/pears", "96", 1_146_000],
  ["stock/apples", "412", 1_147_000]
] as const

const defaultStory: FakeServer.Story = {
  ...moments,
  // The page draws each frame, so all of them would keep it busy and moving for seconds. Only the screenshots
  // need them.
  frames: moments.frames.slice(-1),
  writes: sampleWrites.map(([key, value, revision]) => ({ key, value, revision }))
}

const servers: Array<FakeServer.FakeServer> = []
afterAll(async () => {
  for (const server of servers) await server.close()
})

/** Starts a server for the default story with these changes. It runs until all tests have ended. */
const serve = async (changes: Partial<FakeServer.Story> = {}): Promise<FakeServer.FakeServer> => {
  const server = await FakeServer.start({ ...defaultStory, ...changes })
  servers.push(server)
  return server
}

/** Holds back the page's requests that match `url`, until the returned function is called. */
const holdRequests = async (page: Page, url: RegExp): Promise<() => void> => {
  const { promise, resolve } = Promise.withResolvers<void>()
  await page.route(url, async (route) => {
    await promise
    await route.continue()
  })
  return resolve
}

/**
 * Makes the page's next write of a key end without an answer. If `isApplied`, the server has received it.
 */
const loseNextWrite = (page: Page, { isApplied }: { readonly isApplied: boolean }) =>
  page.route(
    /kv\//,
    async (route) => {
      if (isApplied) await route.fetch()
      await route.abort("aborted")
    },
    { times: 1 }
  )

/** Clicks the button with exactly this name. */
const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click()

/** Clicks a key in the list of keys, which opens it in the editor. */
const openKey = (page: Page, key: string) => page.getByRole("button", { name: new RegExp(`^${key}`) }).click()

/** The editor's text box for the value of a key. */
const editorOf = (page: Page, key: string) => page.getByRole("textbox", { name: `Value of ${key}` })

/**
 * The button for one of the open key's versions, by its value. It appears once the page has read that
 * version, and a click puts the value into the editor.
 */
const versionButton = (page: Page, value: string) => page.getByRole("button", { name: value, exact: true })

/** Waits for the browser's next animation frame, so that the page can react to what has just arrived. */
const awaitAnimationFrame = (page: Page) => page.evaluate(() => new Promise(requestAnimationFrame))

/** Matches the buttons that inject or repair a fault. */
const faultButtons = /Kill|Pause|Start|Split|Heal|Cut/

const lastFrame = moments.frames.at(-1)!

/** Follows `lastFrame`, with one more committed entry. A new commit makes the page read the keys again. */
const frameWithNewCommit = {
  ...lastFrame,
  atMillis: lastFrame.atMillis + 500,
  nodes: lastFrame.nodes.map((node) => ({ ...node, commit: node.commit + 1 }))
}

/** A healthy cluster without keys, writes or messages. */
const idleFrame = { ...moments.frames[0]!, keys: 0, writes: [], links: [] }

/** The same cluster four seconds later. Only n4 and n5 still run, and the link between them is cut. */
const leaderlessFrame: Frame = {
  ...idleFrame,
  atMillis: idleFrame.atMillis + 4_000,
  nodes: idleFrame.nodes.map((node, index) => ({
    ...node,
    state: (["down", "down", "paused", "up", "up"] as const)[index]!,
    role: "PreCandidate",
    leader: null
  })),
  cut: [
    ["n4", "n5"],
    ["n5", "n4"]
  ]
}

/** Follows `lastFrame`. No node has a leader any more. */
const outageFrame: Frame = {
  ...lastFrame,
  atMillis: lastFrame.atMillis + 200,
  nodes: lastFrame.nodes.map((node) => ({ ...node, role: "PreCandidate", leader: null }))
}

/** The stories of which screenshots are taken. The name becomes part of the file's name. */
const situations: ReadonlyArray<readonly [name: string, story: Partial<FakeServer.Story>]> = [
  ["loaded", { frames: moments.frames }],
  ["no-leader", { notes: moments.notes.slice(0, 1), frames: [idleFrame, leaderlessFrame], writes: [] }]
]

describe.for(looks)("at $width pixels, $colorScheme", ({ width, ...look }) => {
  it.for(situations)("the page is accessible in the situation %s", async ([name, changes], { open }) => {
    const page = await open((await serve(changes)).url, { ...look, reducedMotion: "reduce" })
    const hasSampleKeys = changes.writes === undefined
    if (hasSampleKeys) {
      await openKey(page, "stock/apples")
      // This is the revision of the key's oldest version, which the page reads last.
      await page.getByText("1,046,000").waitFor()
    } else {
      await page.getByText("No leader is known.").waitFor()
    }
    await page.evaluate(() => document.fonts.ready)
    const file = `${name}-${width}-${look.colorScheme}.png`
    await page.screenshot({ path: path.join(screenshots, file), fullPage: true })
    await checkAccessibility(page)
  })
})

it("the long terms and indexes of a restored cluster fit into a node's circle and row", async ({ open }) => {
  const term = 3_127_470_301
  const index = 3_127_470_300_746
  const nodes = lastFrame.nodes.map((node) => ({ ...node, term, commit: index, last: index, terms: [] }))
  const hello = { ...moments.hello, hasFaults: false }
  const page = await open((await serve({ hello, frames: [{ ...lastFrame, nodes }] })).url)
  const measure = async (selector: string) => (await page.locator(selector).first().boundingBox())!
  await page.locator(".indexes").first().waitFor()
  await page.evaluate(() => document.fonts.ready)
  for (const width of [1440, 1300, 1000, phone.width]) {
    await resize(page, { width, height: 900 })
    assert.isBelow((await measure(".node .term")).width, (await measure(".node .body")).width)
    assert.isBelow((await measure(".indexes")).height, (await measure(".nodes li")).height)
    await checkAccessibility(page)
  }
})

it("a lost connection and the problems of running nodes are shown until they end", async ({ open }) => {
  // The problem contains HTML, which must be shown as text, and a word that is too long for the screen.
  const text = `No connection with n3 at <b>${"x".repeat(200)}</b> (4 s ago)`
  const changesByNode: Record<string, object> = {
    // n1 has lost its connection to n3, which is running.
    n1: { problems: [text], connected: ["n2", "n5"] },
    // n4 is down, so its problem is out of date, and must not be shown.
    n4: { problems: ["This node went down after it said this"] }
  }
  const nodes = lastFrame.nodes.map((node) => ({ ...node, ...changesByNode[node.id] }))
  const server = await serve({ frames: [{ ...lastFrame, nodes }] })
  const page = await open(server.url, { viewport: phone })

  const list = page.getByRole("list", { name: "Current problems" })
  assert.strictEqual(await list.textContent(), `n1 reports: ${text}`)
  // The list must not be in a live region, or a screen reader would read it out whenever an age in it
  // changes.
  assert.strictEqual(await page.locator(":is([aria-live], [role=alert], [role=status]) li").count(), 0)
  assert.strictEqual(await page.locator(".link.cut").count(), 1)
  await checkAccessibility(page)

  // In the next frame, no node reports a problem or a lost connection.
  server.frame(frameWithNewCommit)
  await list.waitFor({ state: "detached" })
  assert.strictEqual(await page.locator(".link.cut").count(), 0)
})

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

it("the page of a node that gets no status from the others still names the leader, and shows the keys", async ({
  open
}) => {
  // This is how a frame shows a node that has never reported. n1 still knows that it follows n2.
  const neverReported = {
    state: "unknown",
    role: "Follower",
    leader: null,
    term: 0,
    commit: 0,
    last: 0,
    terms: []
  } as const
  const nodes = lastFrame.nodes.map((node) => (node.id === "n1" ? node : { ...node, ...neverReported }))
  const page = await open((await serve({ frames: [{ ...lastFrame, nodes }] })).url)
  await page
    .getByRole("heading", { name: "n2 leads. This server gets no status from n2, n3, n4 and n5." })
    .waitFor()
  await page.getByRole("button", { name: /^stock\/pears/ }).waitFor()
  // The indexes of 0 are placeholders, so the page must not say that those nodes are behind.
  assert.strictEqual(await page.getByText(/behind/).count(), 0)
  assert.match(await page.title(), /^n2 leads/)
})

it("an empty store and a search without matches each say why no key is listed", async ({ open }) => {
  const page = await open((await serve({ writes: [] })).url)
  await page.getByText("There are no keys yet.").waitFor()
  await page.getByRole("searchbox").fill("pears")
  await page.getByText("No key begins with this text.").waitFor()
})

it("the page works if a proxy serves it below a path", async ({ open }) => {
  const page = await open((await serve({ below: "/raft" })).url)
  await openKey(page, "stock/pears")
  await versionButton(page, "96").waitFor()
})

it("hostile keys and values are shown as plain text, and do not break the layout", async ({ open }) => {
  const html = `<img src=x onerror="document.title='hacked'"><script>document.title='hacked'</script>`
  const entries = [
    [html, html],
    // Control characters. U+202E reverses the direction of the text after it.
    ["\u202Eexe.txt\u0000\n\t", "\u202Ereversed"],
    // Very long words, which offer no place for a line break.
    ["w".repeat(1_024), "w".repeat(1_000_000)],
    // An emoji, and characters that have a meaning in a URL.
    ["\u{1F600}#?%2F&=+ @,$", "\u2708"]
  ] as const
  const writes = entries.map(([key, value], index) => ({ key, value, revision: index + 1 }))
  const page = await open((await serve({ writes })).url, { viewport: phone })
  const listedKeys = entries.map(([key]) => key).toSorted()
  /** The editor shows only this many characters, and is read-only for a longer value. */
  const maxShownLength = 100_000

  for (const [key, value] of entries) {
    await page.locator(".keys button").nth(listedKeys.indexOf(key)).click()
    const shown = value.slice(0, maxShownLength)
    await page.waitForFunction((text) => document.querySelector("textarea")?.value === text, shown)
    assert.strictEqual(await page.getByLabel("Value of").isEditable(), shown === value)
    assert.strictEqual(
      await page.locator("h2.name").evaluate((heading) => heading.textContent),
      unambiguous(key)
    )
    await checkAccessibility(page)
  }
  // If the injected HTML had run, it would have changed the title.
  assert.match(await page.title(), /^n2 leads/)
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

it("after a very slow read of the keys, the next is due within ten seconds", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  // This moves only `performance.now`. `page.clock` would also fire the timeouts of the page's requests.
  const skipTime = (millis: number) =>
    page.evaluate((skipped) => {
      const now = performance.now.bind(performance)
      performance.now = () => now() + skipped
    }, millis)
  /** Writes a key, and tells the page that `newCommits` entries have been committed since `lastFrame`. */
  const addKey = async (key: string, newCommits: number) => {
    await fetch(`${server.url}kv/"${key}"`, { method: "PUT", body: "1" })
    const nodes = lastFrame.nodes.map((node) => ({ ...node, commit: node.commit + newCommits }))
    server.frame({ ...frameWithNewCommit, nodes })
  }
  const awaitListed = (key: string) => page.locator(".keys").getByText(key).waitFor()
  /** Only the request for the list of keys has this parameter. */
  const listRequest = /maxValueBytes/
  await awaitListed("stock/pears")

  // One read of the list takes a minute.
  const release = await holdRequests(page, listRequest)
  await Promise.all([page.waitForRequest(listRequest), addKey("first", 1)])
  await skipTime(60_000)
  release()
  await awaitListed("first")

  // The pause is normally ten times as long as the read, which would now be ten minutes.
  await skipTime(10_000)
  await addKey("second", 2)
  await awaitListed("second")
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

it("a removed node that still runs is not drawn as a follower, and is not called up to date", async ({
  open
}) => {
  const members = moments.hello.members.map((member) =>
    member.id === "n3" ? { ...member, membership: "none" as const } : member
  )
  const page = await open((await serve({ hello: { ...moments.hello, members } })).url)
  await page.locator(".ring .node.outside", { hasText: /n3.*outside/ }).waitFor()
  // n4 is down, so only n1, n2 and n5 are linked.
  assert.strictEqual(await page.locator(".ring .link").count(), 3)
  assert.notInclude(await page.locator(".nodes li", { hasText: "n3" }).innerText(), "up to date")
})

describe("without a leader", () => {
  it("the page says that writes have stopped, and calls no node up to date", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await page.getByText("up to date").first().waitFor()
    server.frame(outageFrame)
    await page.getByRole("heading", { name: /^Writes have stopped/ }).waitFor()
    assert.strictEqual(await page.getByText("up to date").count(), 0)
  })

  it("a search shows why it has no result, and its keys once a node leads again", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const search = page.getByRole("searchbox", { name: "Find keys by prefix" })
    await search.fill("cart/")
    await page.getByRole("button", { name: /^cart\/ a new key/ }).waitFor()

    // The keys of the last search stay, but they no longer prove that there is no key "cart/".
    server.frame(outageFrame)
    await page.getByText("This list may be out of date: No leader is known.").waitFor()
    assert.deepStrictEqual(await page.locator(".keys b").allTextContents(), ["cart/8812", "cart/8813"])

    await search.fill("stock/pears")
    await page.getByText("The keys cannot be read: No leader is known.").waitFor()
    assert.strictEqual(await page.locator(".keys li").count(), 0)
    await checkAccessibility(page)

    server.frame(frameWithNewCommit)
    await page.getByRole("button", { name: /^stock\/pears 96/ }).waitFor()
  })

  it("a failed Save is shown as a failure, until a node leads again", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await openKey(page, "stock/pears")
    await editorOf(page, "stock/pears").fill("90")
    server.frame(outageFrame)
    await loseNextWrite(page, { isApplied: false })
    await press(page, "Save")
    await page.locator(".failure", { hasText: "Not confirmed: The server did not respond." }).waitFor()

    server.frame(frameWithNewCommit)
    await page.getByText("Not saved yet.").waitFor()
    assert.strictEqual(await page.locator(".failure").count(), 0)
    assert.strictEqual(await editorOf(page, "stock/pears").inputValue(), "90")
  })
})

describe("a Save that has taken effect, but whose answer was lost,", () => {
  /** Saves "90" in this way. No leader is known afterwards, so the page does not read the key by itself. */
  const saveWithoutAnswer = async (server: FakeServer.FakeServer, page: Page) => {
    await openKey(page, "stock/pears")
    await editorOf(page, "stock/pears").fill("90")
    server.frame(outageFrame)
    await page.getByText("No leader is known.").waitFor()
    await loseNextWrite(page, { isApplied: true })
    await press(page, "Save")
    await page.getByText("The change may have been made.").waitFor()
  }

  it("is shown as saved once the page has read the key", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    server.frame(frameWithNewCommit)
    await page.getByText("Saved.", { exact: true }).waitFor()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
  })

  it("is not blamed on someone else when the user saves the same value again", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    await press(page, "Save")
    await page.getByText("Saved.", { exact: true }).waitFor()
  })

  it("is named as the reason why the Save of another value is refused at first", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    await editorOf(page, "stock/pears").fill("91")
    await press(page, "Save")
    await page.getByText("Your earlier change took effect after all").waitFor()
    await press(page, "Save")
    await versionButton(page, "91").waitFor()
  })
})

describe("a value", () => {
  it.for([
    ["Save", "Saved."],
    ["Delete", "Deleted."]
  ] as const)(
    "keeps the focus on %s, and loses the note of success when another client writes it",
    async ([button, success], { open }) => {
      const server = await serve()
      const page = await open(server.url)
      await openKey(page, "stock/pears")
      await editorOf(page, "stock/pears").fill("90")
      await press(page, button)
      await page.getByText(success).waitFor()
      // A browser takes the focus from a disabled button when it draws the next frame.
      await awaitAnimationFrame(page)
      await awaitAnimationFrame(page)
      assert.deepStrictEqual(await page.locator(":focus").allTextContents(), [button])

      await fetch(`${server.url}kv/"stock/pears"`, { method: "PUT", body: "95" })
      server.frame(frameWithNewCommit)
      await versionButton(page, "95").waitFor()
      assert.strictEqual(await page.getByText(success).count(), 0)
    }
  )

  it("keeps its mixed line endings when the user types into it", async ({ open }) => {
    const server = await serve({ writes: [{ key: "text", value: "a\r\nb\nc", revision: 7 }] })
    const page = await open(server.url)
    await openKey(page, "text")
    await versionButton(page, "a↵b↵c").waitFor()
    await editorOf(page, "text").press("Control+Home")
    await page.keyboard.type("xy")
    await press(page, "Save")
    await page.getByText("Saved.", { exact: true }).waitFor()
    assert.deepStrictEqual(server.changes, [["PUT", { key: "text", value: "xya\r\nb\nc", expected: "7" }]])
  })

  it("that another client has changed is shown first, and overwritten by a second Save", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await openKey(page, "stock/pears")
    const editor = editorOf(page, "stock/pears")
    await editor.fill("90")
    // Another client writes the key while the user edits it.
    await fetch(`${server.url}kv/"stock/pears"`, { method: "PUT", body: "95" })

    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("The value became “95”").waitFor()

    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await editor.inputValue(), "90")
  })

  it("that is typed while a save is in progress is kept, and can be saved next", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const release = await holdRequests(page, /kv\//)
    await openKey(page, "stock/pears")
    const editor = editorOf(page, "stock/pears")
    const save = page.getByRole("button", { name: "Save" })

    // The user types 98 while the request that saves 97 is held back.
    await editor.fill("97")
    await save.click()
    await editor.fill("98")
    assert.isTrue(await save.isDisabled())

    // The first save completes, and leaves the editor alone.
    release()
    await versionButton(page, "97").waitFor()
    assert.strictEqual(await editor.inputValue(), "98")

    await save.click()
    await page.getByText("Saved.").waitFor()
    await versionButton(page, "98").waitFor()
  })

  it("that is not saved yet is kept while other keys are opened", async ({ open }) => {
    const page = await open((await serve()).url)
    const editor = editorOf(page, "stock/pears")
    await openKey(page, "stock/pears")
    await editor.fill("90")

    // The user clicks the same key again.
    await openKey(page, "stock/pears")
    assert.strictEqual(await editor.inputValue(), "90")

    // The user opens another key, and comes back.
    await openKey(page, "stock/plums")
    await editorOf(page, "stock/plums").waitFor()
    await openKey(page, "stock/pears")
    await page.getByText("Not saved yet.").waitFor()
    assert.strictEqual(await editor.inputValue(), "90")

    // Choosing the stored version discards the edit, so there is nothing left to save.
    await versionButton(page, "96").click()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
  })

  it("is not downloaded again after a commit that has not changed it", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()

    // After a commit, the page first asks only for the key's revision, with `keysOnly`. Count its other
    // reads.
    let valueReads = 0
    page.on("request", (request) => {
      const query = new URL(request.url()).searchParams
      if (query.get("prefix") === "stock/pears" && !query.has("keysOnly")) valueReads += 1
    })
    const revisionResponse = page.waitForResponse(/keysOnly/)
    server.frame(frameWithNewCommit)
    await (await revisionResponse).finished()
    await awaitAnimationFrame(page)
    assert.strictEqual(valueReads, 0)
  })

  it("that another client has deleted stays listed, even if the change history is empty", async ({
    open
  }) => {
    const server = await serve()
    const page = await open(server.url)
    // The deletion below gets the revision after the last of `sampleWrites`.
    const emptyHistory = { revision: 1_147_001, changes: [] }
    await page.route(/history/, (route) => route.fulfill({ json: emptyHistory }))
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()

    await fetch(`${server.url}kv/"stock/pears"`, { method: "DELETE" })
    server.frame(frameWithNewCommit)
    await page.getByText("deleted", { exact: true }).waitFor()
    await versionButton(page, "96").waitFor()
  })

  it("that is binary cannot be edited, but an earlier version can be restored with the same bytes", async ({
    open
  }) => {
    // The values are the first bytes of a JPEG and of a PNG.
    const key = "photo"
    const writes = [
      { key, value: undefined, base64: "/9j/", revision: 7 },
      { key, value: undefined, base64: "iVBO", revision: 9 }
    ]
    const server = await serve({ writes })
    const page = await open(server.url)
    const editor = editorOf(page, "photo")
    await openKey(page, key)
    await page.getByRole("button", { name: "/9j/ (base64)" }).click()
    assert.isFalse(await editor.isEditable())
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    // `expected` is the revision that the key must have for the write to succeed.
    assert.deepStrictEqual(server.changes, [["PUT", { key, base64: "/9j/", expected: "9" }]])
  })

  it("that has not arrived yet cannot be overwritten", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const release = await holdRequests(page, /prefix=stock%2Fpears/)
    await openKey(page, "stock/pears")
    await page.getByText("Not read yet").waitFor()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
    assert.isTrue(await editorOf(page, "stock/pears").isDisabled())
    release()
    await versionButton(page, "96").waitFor()
    assert.isTrue(await editorOf(page, "stock/pears").isEditable())
  })

  it("keeps its lease when it is changed, and when it is deleted and brought back", async ({ open }) => {
    const key = "workers/7"
    const lease = "7e0000000000000c"
    const server = await serve({ writes: [{ key, value: "idle", lease, revision: 13 }] })
    const page = await open(server.url)

    // Change the value, delete the key, and then restore its first value.
    await openKey(page, key)
    await editorOf(page, key).fill("busy")
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await versionButton(page, "idle").click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()

    // `expected` is the revision that the key must have, or "0" if it must not exist.
    assert.deepStrictEqual(server.changes, [
      ["PUT", { key, value: "busy", lease, expected: "13" }],
      ["DELETE", { key, expected: "14" }],
      ["PUT", { key, value: "idle", lease, expected: "0" }]
    ])
  })

  it("that was deleted can be brought back by choosing its last version and saving it", async ({ open }) => {
    const page = await open((await serve()).url)
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await versionButton(page, "96").click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await editorOf(page, "stock/pears").inputValue(), "96")
  })
})
