/**
 * Tests, in a real Chromium, what the dashboard shows of a cluster and its keys, both with a leader and
 * without one. A fake server plays a story from `Stories.ts`, in which by default n2 leads five nodes, and n4
 * has been killed.
 *
 * `waitFor` is an assertion too, because it fails if its element does not appear. `checkAccessibility` fails
 * if the page scrolls sideways or breaks a rule of accessibility. The first tests also write screenshots to
 * `packages/dashboard/screenshots`, for a person to look at.
 */
import * as path from "node:path"
import { afterAll, assert, describe } from "vitest"
import { checkAccessibility, it, looks, phone, resize } from "../../../../tests/support/Browser.ts"
import { unambiguous } from "../../page/format.ts"
import type { Frame } from "../../src/internal/Contract.ts"
import type * as FakeServer from "../support/FakeServer.ts"
import * as moments from "../support/moments.ts"
import {
  closeServers,
  editorOf,
  frameWithNewCommit,
  holdRequests,
  lastFrame,
  loseNextWrite,
  openKey,
  outageFrame,
  press,
  serve,
  versionButton
} from "../support/Stories.ts"

afterAll(closeServers)

const screenshots = path.resolve(import.meta.dirname, "../../screenshots")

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
