/** A page shows one state at a time, and its commands resolve when that state includes them. */
import { AsyncResult, Atom } from "effect/reactivity"
import { assert, it } from "vitest"
import {
  board,
  describeError,
  dropSocket,
  openPage,
  sent,
  socket,
  useScriptedSockets
} from "../support/Board.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

const show = AsyncResult.match<unknown, unknown, string, string, string>({
  onInitial: () => "loading",
  onFailure: ({ cause }) => describeError(cause),
  onSuccess: ({ value }) => String(value)
})

const [cards, count] = [board.live("Cards", {}), board.live("Count", {})]

/** `seen` has both queries, whenever a listener of either one or of an atom derived from both was called. */
const openPageWithCount = async () => {
  const page = await openPage()
  const { registry } = page
  const seen: Array<string> = []
  const record = () => {
    const both = `${show(registry.get(cards))} | ${show(registry.get(count))}`
    if (both !== seen.at(-1)) seen.push(both)
  }
  const derived = Atom.readable((get) => [get(cards), get(count), record()])
  const unsubscribe = [cards, count, derived].map((atom) =>
    registry.subscribe<unknown>(atom, record, { immediate: true })
  )
  await advance()
  await socket().answer("Count", 1)
  assert.deepEqual(seen.splice(0), ["x | loading", "x | 1"])
  return { ...page, seen, hideCount: () => unsubscribe.forEach((each) => each()) }
}

const track = <A>(promise: Promise<A>) => {
  const tracked: { value?: A } = {}
  void promise.then((value) => (tracked.value = value))
  return tracked
}

it("no listener sees one query of a state without the other", async () => {
  const { seen } = await openPageWithCount()
  await socket().state({ Cards: { value: ["x", "y"] }, Count: { value: 2 } })
  await socket().state({ Count: { error: toApiError(403), hasEnded: false }, Cards: { value: [] } })
  assert.deepEqual(seen, ["x,y | 2", " | 403 none"])
})

it("after a reconnect, the page keeps its state until all queries have a new result", async () => {
  const { isConnected, seen, shown } = await openPageWithCount()
  const { index } = ScriptedSocket
  await dropSocket()
  assert.equal(socket().requests("~states")[0]!.payload.after, index)
  await socket().answer("Cards", ["x", "y"])
  assert.deepEqual([shown, isConnected()], [["x"], false])
  await socket().answer("Count", 2)
  assert.deepEqual([seen.at(-1), isConnected()], ["x,y | 2", true])
  assert.notInclude(seen, "x,y | 1")
})

it("a query that the next server refuses does not hold up the others, and loses its old answer when they change", async () => {
  const { seen } = await openPageWithCount()
  await dropSocket()
  await socket().refuse("Count", 503)
  assert.equal(seen.at(-1), "x | 1")
  await socket().answer("Cards", ["y"])
  assert.deepEqual(seen.slice(-2), ["x | 1", "y | 503 none"])
})

it("a query that is removed after a reconnect does not hold up the others", async () => {
  const { hideCount, shown } = await openPageWithCount()
  await dropSocket()
  await socket().answer("Cards", ["y"])
  hideCount()
  await advance()
  assert.deepEqual(shown, ["x", "y"])
})

it("when the server can serve no live query, all show its error, and commands do not wait for them", async () => {
  const { add, seen } = await openPageWithCount()
  await socket().refuse("~states", 500)
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  assert.equal(result.value, 1)
  await advance(1_000)
  await socket().state({ Cards: { value: ["x", "a"] }, Count: { value: 2 } })
  assert.deepEqual(seen, ["500 none | 500 none", "x,a | 2"])
})

it("a reply that comes before its state waits, while the changes of others appear under the optimistic update", async () => {
  const { add, shown } = await openPage()
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  await socket().answer("Cards", ["x", "theirs"])
  assert.isUndefined(result.value)
  await socket().answer("Cards", ["x", "theirs", "a"], { includes: true })
  assert.equal(result.value, 1)
  assert.deepEqual(shown, ["x", "x a?", "x theirs a?", "x theirs a"])
  assert.lengthOf(socket().requests("Cards"), 1)
})

it("a state that comes before its reply replaces only the update of its own command", async () => {
  const { add, shown } = await openPage()
  const results = Promise.all([add("a"), add("b")])
  await advance()
  await socket().answer("Cards", ["x", "a"], { includes: 1 })
  await socket().reply("Add", { count: 1 })
  await socket().reply("Add", { count: 2 })
  await socket().answer("Cards", ["x", "a", "b"], { includes: true })
  assert.deepEqual(await results, [1, 2])
  assert.deepEqual(shown, ["x", "x a?", "x a? b?", "x a b?", "x a b"])
})

it.each([
  { refusal: "a declared error", error: "Taken", expected: "Taken" },
  { refusal: "a violated constraint", error: toApiError(409), expected: "409 none" }
])(
  "after $refusal, the update gives way to the winner in one step, and then the command fails",
  async ({ error, expected }) => {
    const { add, shown } = await openPage()
    const result = track(add("a"))
    await advance()
    await socket().failWith("Add", { _tag: "Fail", error })
    assert.isUndefined(result.value)
    await socket().answer("Cards", ["x", "theirs"], { includes: true })
    assert.equal(result.value, expected)
    assert.deepEqual(shown, ["x", "x a?", "x theirs"])
  }
)

it("a new socket learns the key of a command whose reply was lost, so its update is not shown twice", async () => {
  const { add, shown } = await openPage()
  void add("a")
  await advance()
  await dropSocket()
  assert.deepEqual(socket().requests("~states")[0]!.payload.keys, [sent()[0]!.key])
  await socket().answer("Cards", ["x", "a"], { includes: true })
  assert.deepEqual(shown, ["x", "x a?", "x a"])
})

it("a command that a state has included stays so when the server begins its stream anew", async () => {
  const { add, seen } = await openPageWithCount()
  void add("a")
  await dropSocket()
  // This state waits for the other query, and the next one does not name the key again.
  await socket().answer("Cards", ["x", "a"], { includes: true })
  await socket().state({ Cards: { value: ["x", "a"] }, Count: { value: 2 } }, { isFirst: true })
  assert.deepEqual(seen, ["x,a? | 1", "x,a | 2"])
})

it("a server that does not reach a command in five seconds is left, and the command is not sent again", async () => {
  const { add, shown } = await openPage()
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  await advance(4_900)
  assert.lengthOf(ScriptedSocket.all, 1)
  await advance(500)
  // A first state is linearizable, so it includes the command even if it does not name the key.
  await socket().answer("Cards", ["x", "a"])
  assert.deepEqual([result.value, ScriptedSocket.all.length, sent().length], [1, 2, 1])
  assert.deepEqual(shown, ["x", "x a?", "x a"])
})

it("a page whose states are slow everywhere waits longer after each move, also for its later commands", async () => {
  const { add } = await openPage()
  for (let second = 0; second < 34; second++) {
    void add("a")
    await advance()
    while (socket().open("Add").length > 0) await socket().reply("Add", { count: 1 })
    await advance(1_000)
  }
  assert.lengthOf(ScriptedSocket.all, 3)
})

it("a command that has run resolves with its reply when no server is left, and its update stays", async () => {
  const { add, shown } = await openPage()
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  ScriptedSocket.isDown = true
  await dropSocket()
  await advance(119_000)
  assert.equal(result.value, 1)
  ScriptedSocket.isDown = false
  await advance(2_500)
  await socket().answer("Cards", ["x", "a"])
  assert.deepEqual(shown, ["x", "x a?", "x a"])
})

it("a logout does not turn a command that has run into a failure", async () => {
  const { add, registry } = await openPage()
  const result = add("a")
  await advance()
  await socket().reply("Add", { count: 1 })
  await registry.get(board.reconnect)()
  assert.equal(await result, 1)
})

it("a command stops waiting for a state when the last query is removed", async () => {
  const { add, unsubscribe } = await openPage()
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  await dropSocket()
  unsubscribe()
  await advance()
  assert.equal(result.value, 1)
})

it("a query that is added while a command is pending gets its update", async () => {
  const { add, registry, unsubscribe } = await openPage()
  unsubscribe()
  await advance(10_000)
  void add("a")
  registry.mount(cards)
  await advance()
  await socket().answer("Cards", ["x"])
  assert.equal(show(registry.get(cards)), "x,a?")
})

it("an update that reads another query runs again when only that one changes", async () => {
  const { registry, seen } = await openPageWithCount()
  const command = board.command("Add", ({ title }, update) =>
    update("Cards", {}, (all, read) => (read("Count", {}) === 1 ? [...all, title] : all))
  )
  void registry.get(command)({ title: "a" })
  await socket().answer("Count", 2)
  assert.deepEqual(seen, ["x,a | 1", "x | 2"])
})

it("a query whose call the server interrupts is not left behind by the others", async () => {
  const { seen } = await openPageWithCount()
  const first = socket()
  await first.failWith("Count", { _tag: "Interrupt", fiberId: 1 })
  await first.answer("Cards", ["y"])
  assert.deepEqual([seen, first.readyState], [["x | 1"], 3])
})

it("a state that arrives just before its socket closes is shown whole or not at all", async () => {
  const { add, shown } = await openPage()
  void add("a")
  await advance()
  void socket().answer("Cards", ["x", "a"], { includes: true })
  await Promise.resolve()
  await dropSocket()
  await socket().answer("Cards", ["x", "a"], { includes: true })
  assert.deepEqual(shown, ["x", "x a?", "x a"])
})

it("a state that is still unread when the page's calls end is shown whole or not at all", async () => {
  const { add, shown } = await openPage()
  void add("a")
  await advance()
  const closing = socket()
  void closing.answer("Cards", ["x", "a"], { includes: true })
  await closing.failWith("Cards", { _tag: "Interrupt", fiberId: 1 })
  await advance(1_000)
  await socket().answer("Cards", ["x", "a"], { includes: true })
  assert.deepEqual(shown, ["x", "x a?", "x a"])
})

it("a server that reports a used key and then fails is left like any other", async () => {
  const { add } = await openPage()
  void add("a")
  await advance()
  await socket().succeed("Add", { count: 1 })
  for (let failure = 0; failure < 3; failure++) {
    await socket().state({}, { includes: true })
    await socket().refuse("~states", 503)
    await advance(1_000)
  }
  assert.lengthOf(ScriptedSocket.all, 2)
})

it("a command waits again for its state once a new stream is on its way", async () => {
  const { add } = await openPage()
  await socket().refuse("~states", 500)
  await advance(1_000)
  const result = track(add("a"))
  await advance()
  await socket().reply("Add", { count: 1 })
  await socket().answer("Cards", ["x"])
  assert.isUndefined(result.value)
  await socket().answer("Cards", ["x", "a"], { includes: true })
  assert.equal(result.value, 1)
})

it("a listener that throws does not end the live queries", async () => {
  const { registry, shown } = await openPage()
  registry.subscribe(cards, () => assert.fail("a mistake of the application"))
  await socket().answer("Cards", ["y"])
  await socket().answer("Cards", ["z"])
  assert.deepEqual(shown, ["x", "y", "z"])
})
