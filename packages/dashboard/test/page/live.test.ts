/** What an open page does when its connections break, or another cluster answers. */
import { afterEach, assert, beforeEach, describe, it, vi } from "vitest"
import * as Actions from "../../page/actions.ts"
import * as state from "../../page/state.ts"
import * as store from "../../page/store.ts"
import * as moments from "../support/moments.ts"

/** The connections that the page has opened, in order. */
const opened: Array<Events> = []

class Events extends EventTarget {
  static readonly CLOSED = 2
  readyState = 1
  readonly url: string

  constructor(url: string) {
    super()
    this.url = url
    opened.push(this)
  }

  close(): void {
    this.readyState = Events.CLOSED
  }

  tell(name: string, data?: unknown): void {
    this.dispatchEvent(new MessageEvent(name, { data: JSON.stringify(data) }))
  }
}

const [frame] = moments.frames
const reload = vi.fn<() => void>()
const last = () => opened.at(-1)!

beforeEach(() => {
  opened.length = 0
  vi.useFakeTimers()
  vi.stubGlobal("EventSource", Events)
  vi.stubGlobal("location", { reload })
  vi.stubGlobal("document", Object.assign(new EventTarget(), { hidden: false }))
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

describe("a page", () => {
  it("says that its server is silent, and connects again until it answers", async () => {
    state.listen()
    last().tell("frame", frame)
    await vi.advanceTimersByTimeAsync(4_000)
    last().tell("frame", frame)
    await vi.advanceTimersByTimeAsync(4_000)
    assert.lengthOf(opened, 1)
    assert.isFalse(state.isLost.value)
    await vi.advanceTimersByTimeAsync(10_000)
    assert.lengthOf(opened, 3)
    assert.isTrue(state.isLost.value)
    assert.strictEqual(opened[0]?.readyState, Events.CLOSED)
    last().tell("frame", frame)
    assert.isFalse(state.isLost.value)
  })

  it("is loaded again when another cluster answers", () => {
    state.listen()
    last().tell("hello", moments.hello)
    last().tell("hello", { ...moments.hello, clusterId: null })
    last().tell("hello", moments.hello)
    assert.strictEqual(reload.mock.calls.length, 0)
    last().tell("hello", { ...moments.hello, clusterId: "6f" })
    assert.strictEqual(reload.mock.calls.length, 1)
  })

  it("leaves the ends of lines of a value as they are when something else is changed", () => {
    store.open("text")
    store.editValue({ value: "a\r\nb" })
    store.editText("a\nc")
    assert.deepStrictEqual(store.draft.value, { value: "a\r\nc" })
    store.editValue({ value: "a\nb" })
    store.editText("a\nc")
    assert.deepStrictEqual(store.draft.value, { value: "a\nc" })
  })

  it("reads its key again after a commit, with the values in between, and keeps only one connection", async () => {
    const entries = [3, 5, 9].map((revision, at) => ({
      ...{ key: "greeting", value: `${revision}`, revision },
      ...{ createRevision: 3, version: at + 1, lease: null }
    }))
    let newest = 3
    vi.stubGlobal("fetch", async (path: string) => {
      const revision = Number(new URLSearchParams(path.split("?")[1]).get("revision") ?? newest)
      const entry = entries.findLast((entry) => entry.revision <= revision)
      return Response.json({ revision: newest, entries: [entry], count: 1, next: null })
    })
    const revisions = () => store.versions.value.map(({ revision }) => revision)
    state.listen()
    store.start()
    store.open("greeting")
    await vi.advanceTimersByTimeAsync(0)
    assert.deepStrictEqual(revisions(), [3])
    newest = 9
    // The page reads the store at most once in a second.
    await vi.advanceTimersByTimeAsync(1_000)
    last().tell("frame", moments.frames[2])
    await vi.advanceTimersByTimeAsync(0)
    assert.deepStrictEqual(revisions(), [9, 5, 3])
    assert.lengthOf(opened, 1)
  })

  it("keeps its list of keys after a failed read only if the list is for the same search text", async () => {
    state.listen()
    store.start()
    last().tell("frame", frame)
    store.search.value = "a"
    await vi.advanceTimersByTimeAsync(1_000)
    vi.stubGlobal("fetch", () => Promise.reject(new TypeError("fetch failed")))
    last().tell("frame", moments.frames[2])
    await vi.advanceTimersByTimeAsync(0)
    assert.isDefined(store.list.value)
    store.search.value = "b"
    await vi.advanceTimersByTimeAsync(0)
    assert.isUndefined(store.list.value)
  })

  it("learns from the history when its key was deleted", async () => {
    const changes = [{ revision: 8, entry: null }]
    vi.stubGlobal("fetch", async (path: string) =>
      Response.json(
        path.startsWith("./history?key=gone&after=0")
          ? { revision: 9, changes }
          : { revision: 9, entries: [], count: 0, next: null }
      )
    )
    store.open("gone")
    await vi.advanceTimersByTimeAsync(0)
    assert.deepStrictEqual(store.versions.value, [{ revision: 8, entry: undefined }])
  })
})

it("the network is split so that the leader loses its majority of the voters, whatever other nodes there are", async () => {
  const bodies: Array<string> = []
  vi.stubGlobal("fetch", async (_: string, { body }: { readonly body: string }) => {
    bodies.push(body)
    return new Response(null, { status: 204 })
  })
  // n1 leads, and n4 and n5 were removed from the cluster.
  const members = moments.hello.members.map((member, at) => ({
    ...member,
    membership: at < 3 ? ("voter" as const) : ("none" as const)
  }))
  await Actions.split(frame!, members)
  const links = ["n2", "n3", "n4", "n5"].flatMap((id) => [
    ["n1", id],
    [id, "n1"]
  ])
  assert.deepStrictEqual(JSON.parse(bodies[0]!), { _tag: "Cut", links })
})
