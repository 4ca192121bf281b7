/**
 * The dashboard in a browser, with a server that tells what a test wants. Pictures for the eye are written to
 * `packages/dashboard/screenshots`.
 */
import * as path from "node:path"
import type { Page } from "playwright-core"
import { afterAll, assert, describe } from "vitest"
import { checkAccess, it, looks, phone, resize } from "../../../../tests/support/Browser.ts"
import * as FakeServer from "../support/FakeServer.ts"
import * as moments from "../support/moments.ts"

const screenshots = path.resolve(import.meta.dirname, "../../screenshots")

const writes = [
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

const story: FakeServer.Story = {
  ...moments,
  // The page draws each frame, so all of them would keep it busy and moving for seconds. Only the pictures
  // need them.
  frames: moments.frames.slice(-1),
  writes: writes.map(([key, value, revision]) => ({ key, value, revision }))
}

const servers: Array<FakeServer.FakeServer> = []
afterAll(async () => {
  for (const server of servers) await server.close()
})

const serve = async (changes: Partial<FakeServer.Story> = {}): Promise<FakeServer.FakeServer> => {
  const server = await FakeServer.start({ ...story, ...changes })
  servers.push(server)
  return server
}

/** Keeps these requests of the page back until the returned function is called. */
const hold = async (page: Page, url: RegExp): Promise<() => void> => {
  const { promise, resolve } = Promise.withResolvers<void>()
  await page.route(url, async (route) => {
    await promise
    await route.continue()
  })
  return resolve
}

/** As the server sorts them. */
const keysInOrder = (values: ReadonlyArray<readonly [key: string, value: string]>): ReadonlyArray<string> =>
  values.map(([key]) => key).toSorted()

const [first] = moments.frames
const last = moments.frames.at(-1)!
/** After the last frame, with one more entry. */
const later = {
  ...last,
  atMillis: last.atMillis + 500,
  nodes: last.nodes.map((node) => ({ ...node, commit: node.commit + 1 }))
}
const quiet = { ...first!, keys: 0, writes: [], links: [] }

const situations: ReadonlyArray<readonly [name: string, story: Partial<FakeServer.Story>]> = [
  ["loaded", { frames: moments.frames }],
  [
    "no-leader",
    {
      notes: moments.notes.slice(0, 1),
      frames: [
        quiet,
        {
          ...quiet,
          atMillis: quiet.atMillis + 4_000,
          nodes: quiet.nodes.map((node, at) => ({
            ...node,
            state: at < 2 ? "down" : at === 2 ? "paused" : "up",
            role: "PreCandidate",
            leader: null
          })),
          cut: [
            ["n4", "n5"],
            ["n5", "n4"]
          ]
        }
      ],
      writes: []
    }
  ]
]

describe.for(looks)("at $width pixels, $colorScheme", ({ width, ...look }) => {
  it.for(situations)("%s", async ([name, changes], { open }) => {
    const page = await open((await serve(changes)).url, { ...look, reducedMotion: "reduce" })
    if (changes.writes === undefined) {
      await page.getByRole("button", { name: /^stock\/apples/ }).click()
      await page.getByText("1,046,000").waitFor()
    } else await page.getByText("There are no keys yet").waitFor()
    await page.evaluate(() => document.fonts.ready)
    const file = `${name}-${width}-${look.colorScheme}.png`
    await page.screenshot({ path: path.join(screenshots, file), fullPage: true })
    await checkAccess(page)
  })
})

it("the long terms and indexes of a restored cluster stay in their circles and rows", async ({ open }) => {
  const [term, index] = [3_127_470_301, 3_127_470_300_746]
  const nodes = last.nodes.map((node) => ({ ...node, term, commit: index, last: index, terms: [] }))
  const hello = { ...moments.hello, hasFaults: false }
  const page = await open((await serve({ hello, frames: [{ ...last, nodes }] })).url)
  const measure = async (selector: string) => (await page.locator(selector).first().boundingBox())!
  await page.locator(".indexes").first().waitFor()
  await page.evaluate(() => document.fonts.ready)
  for (const width of [1440, 1300, 1000, phone.width]) {
    await resize(page, { width, height: 900 })
    assert.isBelow((await measure(".node .term")).width, (await measure(".node .body")).width)
    assert.isBelow((await measure(".indexes")).height, (await measure(".nodes li")).height)
    await checkAccess(page)
  }
})

it("a cut link and the problems of running nodes are shown as text, until they end", async ({ open }) => {
  const text = `No connection with n3 at <b>${"x".repeat(200)}</b> (4 s ago)`
  const changes: Record<string, object> = {
    n1: { problems: [text], connected: ["n2", "n5"] },
    n4: { problems: ["This node went down after it said this"] }
  }
  const nodes = last.nodes.map((node) => ({ ...node, ...changes[node.id] }))
  const server = await serve({ frames: [{ ...last, nodes }] })
  const page = await open(server.url, { viewport: phone })
  const list = page.getByRole("list", { name: "Current problems" })
  assert.strictEqual(await list.textContent(), `n1 reports: ${text}`)
  assert.strictEqual(await page.locator(":is([aria-live], [role=alert], [role=status]) li").count(), 0)
  assert.strictEqual(await page.locator(".link.cut").count(), 1)
  await checkAccess(page)
  server.frame(later)
  await list.waitFor({ state: "detached" })
})

it("the page of a node has no buttons for faults", async ({ open }) => {
  const page = await open((await serve({ hello: { ...moments.hello, hasFaults: false } })).url)
  await page.getByRole("button", { name: "More about n4" }).waitFor()
  assert.strictEqual(await page.getByRole("button", { name: /Kill|Pause|Start|Split|Heal|Cut/ }).count(), 0)
})

it("the page of chaos has no buttons at all that change something", async ({ open }) => {
  const hello = { ...moments.hello, hasFaults: false, isReadOnly: true }
  const page = await open((await serve({ hello })).url)
  await page.getByRole("button", { name: /^stock\/pears/ }).click()
  await page.getByRole("button", { name: "96", exact: true }).waitFor()
  assert.isFalse(await page.getByRole("textbox", { name: "Value of stock/pears" }).isEditable())
  assert.strictEqual(await page.getByRole("button", { name: /Kill|Heal|More|Save|Delete/ }).count(), 0)
})

it("the page of a reader says why it changes nothing", async ({ open }) => {
  const hello = { ...moments.hello, hasFaults: false, role: "reader" as const }
  const page = await open((await serve({ hello })).url)
  await page.getByText("To change keys, your certificate needs the role writer.").waitFor()
  await page.getByRole("button", { name: "More about n4" }).click()
  await page
    .getByText("To change the members and the leader, your certificate needs the role operator.")
    .waitFor()
  assert.strictEqual(await page.getByRole("button", { name: /Save|Delete|Remove|Make|Let/ }).count(), 0)
})

it("a node that gets no reports of the others still names the leader, and shows the keys", async ({
  open
}) => {
  const unseen = {
    state: "unknown",
    role: "Follower",
    leader: null,
    term: 0,
    commit: 0,
    last: 0,
    terms: []
  } as const
  const nodes = last.nodes.map((node) => (node.id === "n1" ? node : { ...node, ...unseen }))
  const page = await open((await serve({ frames: [{ ...last, nodes }] })).url)
  await page
    .getByRole("heading", { name: "n2 leads. This server gets no status from n2, n3, n4 and n5." })
    .waitFor()
  await page.getByRole("button", { name: /^stock\/pears/ }).waitFor()
  assert.strictEqual(await page.getByText(/behind/).count(), 0)
  assert.match(await page.title(), /^n2 leads/)
})

it("works behind a proxy that has given it a path", async ({ open }) => {
  const page = await open((await serve({ below: "/raft" })).url)
  await page.getByRole("button", { name: /^stock\/pears/ }).click()
  await page.getByRole("button", { name: "96", exact: true }).waitFor()
})

it("keys and values of strangers are only text, and stay in their places", async ({ open }) => {
  const html = `<img src=x onerror="document.title='hacked'"><script>document.title='hacked'</script>`
  const values = [
    [html, html],
    ["\u202Eexe.txt\u0000\n\t", "\u202Ereversed"],
    ["w".repeat(1_024), "w".repeat(1_000_000)],
    ["\u{1F600}#?%2F&=+ @,$", "\u2708"]
  ] as const
  const writes = values.map(([key, value], at) => ({ key, value, revision: at + 1 }))
  const page = await open((await serve({ writes })).url, { viewport: phone })
  for (const [key, value] of values) {
    await page.locator(".keys button").nth(keysInOrder(values).indexOf(key)).click()
    const shown = value.slice(0, 100_000)
    await page.waitForFunction((text) => document.querySelector("textarea")?.value === text, shown)
    assert.strictEqual(await page.getByLabel("Value of").isEditable(), shown === value)
    assert.strictEqual(await page.locator("h2.name").evaluate((heading) => heading.textContent), key)
    await checkAccess(page)
  }
  assert.match(await page.title(), /^n2 leads/)
})

it("a change of the members asks first, and the question names the node", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  const press = (name: string) => page.getByRole("button", { name, exact: true }).click()
  await press("More about n4")
  await press("Remove n4")
  await page.getByRole("heading", { name: "Remove n4?" }).waitFor()
  await press("Cancel")
  assert.deepStrictEqual(server.changes, [])
  await press("More about n4")
  await press("Remove n4")
  await press("Remove n4")
  await page.getByRole("dialog").waitFor({ state: "hidden" })
  assert.deepStrictEqual(server.changes, [["/leader/membership", { _tag: "Remove", nodeId: "n4" }]])
})

it("a question stays open when a change is answered whose dialog was closed", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  const press = (name: string) => page.getByRole("button", { name, exact: true }).click()
  const answer = await hold(page, /membership/)
  await press("More about n4")
  await press("Remove n4")
  await press("Remove n4")
  await page.getByText("may still make the change after you close this dialog.").waitFor()
  await press("Close")
  await press("More about n5")
  await press("Make n5 a learner")
  const answered = page.waitForResponse(/membership/)
  answer()
  await answered
  await page.evaluate(() => new Promise(requestAnimationFrame))
  await press("Make n5 a learner")
  await page.getByRole("dialog").waitFor({ state: "hidden" })
  assert.deepStrictEqual(
    server.changes.map(([, change]) => change),
    [
      { _tag: "Remove", nodeId: "n4" },
      { _tag: "Demote", nodeId: "n5" }
    ]
  )
})

it("a link of the picture can be cut and healed with the mouse", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  // A click ends before its request has arrived.
  const press = (title: string) =>
    Promise.all([page.waitForResponse(/faults/), page.getByText(title).locator("..").click({ force: true })])
  await press("Cut the link between n1 and n3")
  const links = [
    ["n1", "n3"],
    ["n3", "n1"]
  ] as const
  server.frame({ ...last, atMillis: last.atMillis + 500, cut: links })
  await press("Heal the link between n1 and n3")
  assert.deepStrictEqual(server.changes, [
    ["/faults", { _tag: "Cut", links }],
    ["/faults", { _tag: "Heal", links }]
  ])
})

it("the keys are read again at most ten seconds after a slow read", async ({ open }) => {
  const server = await serve()
  const page = await open(server.url)
  // Not `page.clock`, which would also fire the timeouts of the page's requests.
  const skip = (millis: number) =>
    page.evaluate((skipped) => {
      const now = performance.now.bind(performance)
      performance.now = () => now() + skipped
    }, millis)
  const addKey = async (key: string, entries: number) => {
    await fetch(`${server.url}kv/"${key}"`, { method: "PUT", body: "1" })
    server.frame({ ...later, nodes: last.nodes.map((node) => ({ ...node, commit: node.commit + entries })) })
  }
  const listed = (key: string) => page.locator(".keys").getByText(key).waitFor()
  await listed("stock/pears")

  const answer = await hold(page, /maxValueBytes/)
  await Promise.all([page.waitForRequest(/maxValueBytes/), addKey("first", 1)])
  await skip(60_000)
  answer()
  await listed("first")
  await skip(10_000)
  await addKey("second", 2)
  await listed("second")
})

describe("a value", () => {
  it("that another client has changed is not overwritten unseen", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    const value = page.getByRole("textbox", { name: "Value of stock/pears" })
    await value.fill("90")
    await fetch(`${server.url}kv/"stock/pears"`, { method: "PUT", body: "95" })
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("The value is now “95”").waitFor()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await value.inputValue(), "90")
  })

  it("that is written while another one is saved is kept, and can be saved next", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const answer = await hold(page, /kv\//)
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    const value = page.getByRole("textbox", { name: "Value of stock/pears" })
    const save = page.getByRole("button", { name: "Save" })
    await value.fill("97")
    await save.click()
    await value.fill("98")
    assert.isTrue(await save.isDisabled())
    answer()
    await page.getByRole("button", { name: "97", exact: true }).waitFor()
    assert.strictEqual(await value.inputValue(), "98")
    await save.click()
    await page.getByText("Saved.").waitFor()
    await page.getByRole("button", { name: "98", exact: true }).waitFor()
  })

  it("that is not saved yet is kept while other keys are opened", async ({ open }) => {
    const page = await open((await serve()).url)
    const press = (name: RegExp) => page.getByRole("button", { name }).click()
    const value = page.getByRole("textbox", { name: "Value of stock/pears" })
    await press(/^stock\/pears/)
    await value.fill("90")
    await press(/^stock\/pears/)
    assert.strictEqual(await value.inputValue(), "90")
    await press(/^stock\/plums/)
    await page.getByRole("textbox", { name: "Value of stock/plums" }).waitFor()
    await press(/^stock\/pears/)
    await page.getByText("Not saved yet.").waitFor()
    assert.strictEqual(await value.inputValue(), "90")
    await page.getByRole("button", { name: "96", exact: true }).click()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
  })

  it("is read again only if it is new", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    await page.getByRole("button", { name: "96", exact: true }).waitFor()
    let reads = 0
    page.on("request", (request) => {
      const query = new URL(request.url()).searchParams
      if (query.get("prefix") === "stock/pears" && !query.has("keysOnly")) reads++
    })
    const asked = page.waitForResponse(/keysOnly/)
    server.frame(later)
    await (await asked).finished()
    await page.evaluate(() => new Promise(requestAnimationFrame))
    assert.strictEqual(reads, 0)
  })

  it("that another client has deleted is still known when the server has forgotten it", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await page.route(/history/, (route) => route.fulfill({ json: { revision: 1147001, changes: [] } }))
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    await page.getByRole("button", { name: "96", exact: true }).waitFor()
    await fetch(`${server.url}kv/"stock/pears"`, { method: "DELETE" })
    server.frame(later)
    await page.getByText("deleted", { exact: true }).waitFor()
    await page.getByRole("button", { name: "96", exact: true }).waitFor()
  })

  it("that is not text is read-only, and an earlier one is restored as it was", async ({ open }) => {
    const key = "photo"
    const writes = [
      { key, value: undefined, base64: "/9j/", revision: 7 },
      { key, value: undefined, base64: "iVBO", revision: 9 }
    ]
    const server = await serve({ writes })
    const page = await open(server.url)
    const value = page.getByRole("textbox", { name: "Value of photo" })
    await page.getByRole("button", { name: "/9j/ (base64)" }).click()
    assert.isFalse(await value.isEditable())
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.deepStrictEqual(server.changes, [["PUT", { key, base64: "/9j/", expected: "9" }]])
  })

  it("that has not arrived yet cannot be overwritten", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const answer = await hold(page, /prefix=stock%2Fpears/)
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    await page.getByText("Not read yet").waitFor()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
    assert.isTrue(await page.getByRole("textbox", { name: "Value of stock/pears" }).isDisabled())
    answer()
    await page.getByRole("button", { name: "96", exact: true }).waitFor()
    assert.isTrue(await page.getByRole("textbox", { name: "Value of stock/pears" }).isEditable())
  })

  it("keeps its lease when it is changed, and when it is deleted and brought back", async ({ open }) => {
    const key = "workers/7"
    const server = await serve({ writes: [{ key, value: "idle", lease: "7e0000000000000c", revision: 13 }] })
    const page = await open(server.url)
    await page.getByRole("textbox", { name: `Value of ${key}` }).fill("busy")
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await page.getByRole("button", { name: "idle", exact: true }).click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.deepStrictEqual(server.changes, [
      ["PUT", { key, value: "busy", lease: "7e0000000000000c", expected: "13" }],
      ["DELETE", { key, expected: "14" }],
      ["PUT", { key, value: "idle", lease: "7e0000000000000c", expected: "0" }]
    ])
  })

  it("that was deleted can be brought back", async ({ open }) => {
    const page = await open((await serve()).url)
    await page.getByRole("button", { name: /^stock\/pears/ }).click()
    await page.getByRole("button", { name: "96", exact: true }).waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await page.getByRole("button", { name: "96", exact: true }).click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await page.getByRole("textbox", { name: "Value of stock/pears" }).inputValue(), "96")
  })
})
