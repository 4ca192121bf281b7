/**
 * Tests the logic of an open dashboard page without a browser: its connection to the server (`state.ts`), its
 * editor for keys (`store.ts`), and one of its buttons (`actions.ts`). The timers, `EventSource`, `fetch`,
 * `location` and `document` are fakes.
 *
 * The server's events come from the sample in `moments.ts`. A _hello_ describes the cluster, and a _frame_ is
 * the state of its nodes at one moment. A key's _revision_ is the log index of a write to it.
 *
 * `state.listen` opens the connection, and `store.start` makes the editor follow the frames and the search
 * text. The page keeps its state in module variables, so each test starts with what the previous ones have
 * left.
 */
import { afterEach, assert, beforeEach, describe, it, vi } from "vitest"
import * as Actions from "../../page/actions.ts"
import * as state from "../../page/state.ts"
import * as store from "../../page/store.ts"
import * as moments from "../support/moments.ts"

/** The connections that the page has opened, in order. */
const connections: Array<FakeEventSource> = []

/** Stands in for the browser's `EventSource`. A test plays the server by calling `emit`. */
class FakeEventSource extends EventTarget {
  static readonly CLOSED = 2
  readyState = 1
  readonly url: string

  constructor(url: string) {
    super()
    this.url = url
    connections.push(this)
  }

  close(): void {
    this.readyState = FakeEventSource.CLOSED
  }

  emit(name: string, data?: unknown): void {
    this.dispatchEvent(new MessageEvent(name, { data: JSON.stringify(data) }))
  }
}

const frame = moments.frames[0]!
/** Its commit index is higher than that of `frame`, which makes the page read the keys again. */
const laterFrame = moments.frames[2]!

const reload = vi.fn<() => void>()

const latestConnection = () => connections.at(-1)!

/** Lets the page finish the requests that it has begun, without moving the clock. */
const finishRequests = () => vi.advanceTimersByTimeAsync(0)

/**
 * Makes the server one whose only key was written at the revisions `writtenAt`. It knows the writes up to its
 * `newestRevision`, which starts at the first write, and can read the key as it was at an earlier revision.
 */
const serveVersions = ({ key, writtenAt }: { key: string; writtenAt: ReadonlyArray<number> }) => {
  const createRevision = writtenAt[0]!
  const entries = writtenAt.map((revision, index) => ({
    key,
    value: `${revision}`,
    revision,
    createRevision,
    version: index + 1,
    lease: null
  }))
  const server = { newestRevision: createRevision }
  vi.stubGlobal("fetch", async (path: string) => {
    const query = new URLSearchParams(path.split("?")[1])
    const readRevision = Number(query.get("revision") ?? server.newestRevision)
    const entry = entries.findLast(({ revision }) => revision <= readRevision)
    return Response.json({ revision: server.newestRevision, entries: [entry], count: 1, next: null })
  })
  return server
}

beforeEach(() => {
  connections.length = 0
  vi.useFakeTimers()
  vi.stubGlobal("EventSource", FakeEventSource)
  vi.stubGlobal("location", { reload })
  vi.stubGlobal("document", Object.assign(new EventTarget(), { hidden: false }))
  // Unless a test replaces it, the server has an empty key-value store with an empty change history.
  vi.stubGlobal("fetch", async (path: string) =>
    Response.json(
      path.startsWith("./history")
        ? { revision: 7, changes: [] }
        : { revision: 7, entries: [], count: 0, next: null }
    )
  )
})
afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

describe("a page's connection to its server", () => {
  it("reports its server as lost after five silent seconds, and reconnects until a frame arrives", async () => {
    // Pauses of four seconds are tolerated.
    state.listen()
    latestConnection().emit("frame", frame)
    await vi.advanceTimersByTimeAsync(4_000)
    latestConnection().emit("frame", frame)
    await vi.advanceTimersByTimeAsync(4_000)
    assert.lengthOf(connections, 1)
    assert.isFalse(state.isLost.value)

    // The silence grows to 14 seconds, so the page reconnects twice: after 5, and after 10.
    await vi.advanceTimersByTimeAsync(10_000)
    assert.lengthOf(connections, 3)
    assert.isTrue(state.isLost.value)
    assert.strictEqual(connections[0]?.readyState, FakeEventSource.CLOSED)

    // The server is back.
    latestConnection().emit("frame", frame)
    assert.isFalse(state.isLost.value)
  })

  it("reloads when a hello has the id of another cluster, but not when it has no id", () => {
    state.listen()
    latestConnection().emit("hello", moments.hello)
    latestConnection().emit("hello", { ...moments.hello, clusterId: null })
    latestConnection().emit("hello", moments.hello)
    assert.strictEqual(reload.mock.calls.length, 0)

    latestConnection().emit("hello", { ...moments.hello, clusterId: "6f" })
    assert.strictEqual(reload.mock.calls.length, 1)
  })
})

describe("a page's editor for keys", () => {
  it("keeps a value's line endings, Windows or Unix, when the user edits its text", () => {
    // `editValue` sets the unsaved value. `editText` gets the content of the text area, in which a browser
    // has turned every line ending into "\n".
    store.open("text")
    store.editValue({ value: "a\r\nb" })
    store.editText("a\nc")
    assert.deepStrictEqual(store.draft.value, { value: "a\r\nc" })

    store.editValue({ value: "a\nb" })
    store.editText("a\nc")
    assert.deepStrictEqual(store.draft.value, { value: "a\nc" })
  })

  it.for([
    ["changes a character", "a\nb\nX\nd", "a\r\nb\nX\rd"],
    ["adds a line", "a\nb\nc\nd\ne", "a\r\nb\nc\rd\r\ne"],
    ["joins two lines", "ab\nc\nd", "ab\nc\rd"],
    ["repeats a character", "a\nbb\nc\nd", "a\r\nbb\nc\rd"],
    ["removes everything", "", ""]
  ] as const)("keeps the other line endings of a mixed value when the user %s", ([, typed, expected]) => {
    store.open("text")
    store.editValue({ value: "a\r\nb\nc\rd" })
    store.editText(typed)
    assert.deepStrictEqual(store.draft.value, { value: expected })
  })

  it("after a commit, reads the open key's new and skipped versions without a second event stream", async () => {
    const server = serveVersions({ key: "greeting", writtenAt: [3, 5, 9] })
    const shownRevisions = () => store.versions.value.map(({ revision }) => revision)

    // The user opens the key after its first write.
    state.listen()
    store.start()
    store.open("greeting")
    await finishRequests()
    assert.deepStrictEqual(shownRevisions(), [3])

    // The other two writes happen during the pause that the page makes after each read.
    server.newestRevision = 9
    await vi.advanceTimersByTimeAsync(1_000)
    latestConnection().emit("frame", laterFrame)
    await finishRequests()
    assert.deepStrictEqual(shownRevisions(), [9, 5, 3])
    assert.lengthOf(connections, 1)
  })

  it("keeps its list of keys after a failed read only if the list is for the same search text", async () => {
    // The search for "a" succeeds.
    state.listen()
    store.start()
    latestConnection().emit("frame", frame)
    store.search.value = "a"
    await vi.advanceTimersByTimeAsync(1_000)

    // From now on, all requests fail. The first one is a refresh of the same search.
    vi.stubGlobal("fetch", () => Promise.reject(new TypeError("fetch failed")))
    latestConnection().emit("frame", laterFrame)
    await finishRequests()
    assert.isDefined(store.list.value)

    // The keys that were found for "a" must not pass for the result of another search.
    store.search.value = "b"
    await finishRequests()
    assert.isUndefined(store.list.value)
    assert.strictEqual(store.listProblem.value, "The server did not respond")
  })

  it("finds out from the server's change history at which revision a missing key was deleted", async () => {
    // A change without an entry is a deletion.
    const changes = [{ revision: 8, entry: null }]
    vi.stubGlobal("fetch", async (path: string) =>
      Response.json(
        path.startsWith("./history?key=gone&after=0")
          ? { revision: 9, changes }
          : { revision: 9, entries: [], count: 0, next: null }
      )
    )
    store.open("gone")
    await finishRequests()
    assert.deepStrictEqual(store.versions.value, [{ revision: 8, entry: undefined }])
  })
})

describe("a page's list of keys", () => {
  /** Lists these keys from a server whose pages have one key each, and which accepts deletions. */
  const listKeys = async (...keys: ReadonlyArray<string>) => {
    let entries = keys.map((key) => ({
      key,
      value: "",
      revision: 1,
      createRevision: 1,
      version: 1,
      lease: null
    }))
    vi.stubGlobal("fetch", async (path: string, { method }: RequestInit) => {
      const { pathname, searchParams: query } = new URL(path, "http://server/")
      if (pathname === "/history") return Response.json({ revision: 2, changes: [] })
      if (method === "DELETE") {
        entries = entries.filter(({ key }) => pathname !== `/kv/%22${key}%22`)
        return Response.json({ revision: 2 })
      }
      const [first, second] = entries.filter(({ key }) => key >= (query.get("from") ?? query.get("prefix")!))
      const next = second === undefined ? null : { from: second.key, to: "z" }
      return Response.json({ revision: 2, entries: first === undefined ? [] : [first], count: 1, next })
    })
    state.listen()
    store.start()
    latestConnection().emit("frame", frame)
    store.find("")
    await finishRequests()
  }
  const deleteKey = async (key: string) => {
    store.open(key)
    await finishRequests()
    await store.remove()
    await finishRequests()
  }
  const listedKeys = () => store.list.value?.entries.map(({ key }) => key)

  it("is read again after the user's own change, without waiting for a frame or a pause", async () => {
    await listKeys("a", "b")
    assert.deepStrictEqual(listedKeys(), ["a"])
    await deleteKey("a")
    assert.deepStrictEqual(listedKeys(), ["b"])
  })

  it("turns back when the only key of its last page is deleted", async () => {
    await listKeys("a", "b")
    store.turnPage(1)
    await deleteKey("b")
    assert.strictEqual(store.pageIndex.value, 0)
    assert.deepStrictEqual(listedKeys(), ["a"])
  })
})

it("splitting the network puts the leader into a minority of the voters, and does not count non-members", async () => {
  const bodies: Array<string> = []
  vi.stubGlobal("fetch", async (_: string, { body }: { readonly body: string }) => {
    bodies.push(body)
    return new Response(null, { status: 204 })
  })
  // n1 leads. n4 and n5 still run, but were removed from the cluster. With five voters, a follower would stay
  // on the side of n1. With three, n1 must be cut off alone.
  const removed = new Set(["n4", "n5"])
  const members = moments.hello.members.map((member) => ({
    ...member,
    membership: removed.has(member.id) ? ("none" as const) : ("voter" as const)
  }))
  await Actions.split(frame, members)

  const links = ["n2", "n3", "n4", "n5"].flatMap((id) => [
    ["n1", id],
    [id, "n1"]
  ])
  assert.deepStrictEqual(JSON.parse(bodies[0]!), { _tag: "Cut", links })
})
