/**
 * Tests that a web page shows one state of the state machine at a time, and that a command resolves only when
 * the shown state includes it.
 *
 * The results of all live queries arrive on one _stream_, the RPC "~states". Each of its messages is a
 * _state_: the results that have changed, and the idempotency keys of the page's commands that it newly
 * _includes_. A command's reply travels separately, and may come before or after that state.
 *
 * The page's client is real, and time is virtual. The test plays the servers through `socket()`, the page's
 * latest `ScriptedSocket`. Its `state` sends a state, and `answer` one with a single result. Their option
 * `includes` names all commands that were sent on that socket, or the first so many. `reply` answers a
 * pending command, `refuse` fails a request with an HTTP status, and `failWith` fails it with a cause.
 * `dropSocket()` closes the socket and lets a second pass, in which the page reconnects.
 *
 * `openPage` (in `support/Board.ts`) opens a page whose live query `Cards` has the one card "x":
 *
 * - `shown` has each text that the page has displayed. In "x a?", the card "a" is an optimistic update.
 * - `add` calls the command `Add`. It resolves with the `count` in the reply, or with an error. "409 none" is
 *   an error's status and outcome.
 * - `listAddAttempts()` returns each `Add` that the page has sent, on any socket.
 */
import { AsyncResult, Atom } from "effect/reactivity"
import { assert, describe, it } from "vitest"
import {
  board,
  describeError,
  dropSocket,
  openPage,
  listAddAttempts,
  socket,
  useScriptedSockets
} from "../support/Board.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

/** The `readyState` of a WebSocket that has closed. */
const closed = 3

/** How long a live query stays subscribed after its last listener has left. */
const idleQueryMillis = 10_000

/** How long a page waits, after a command's reply, for its state before it first changes servers. */
const stateTimeoutMillis = 5_000

/** Longer than the first few pauses after which a page reopens a socket or a stream that has failed. */
const reopenMillis = 1_000

/** A query's result as text. Cards are joined by commas. */
const show = AsyncResult.match<unknown, unknown, string, string, string>({
  onInitial: () => "loading",
  onFailure: ({ cause }) => describeError(cause),
  onSuccess: ({ value }) => String(value)
})

const cards = board.live("Cards", {})
const count = board.live("Count", {})

/**
 * Opens a page with a second live query, `Count`, whose first answer is 1. From then on, `seen` gets a text
 * such as "x,y | 2" whenever the two results differ from its last entry. They are read in the listeners of
 * both atoms, and in an atom that is derived from both, so a mix of two states would be recorded however
 * briefly it lasted.
 */
const openPageWithCount = async () => {
  const page = await openPage()
  const { registry } = page
  const seen: Array<string> = []
  const record = () => {
    const both = `${show(registry.get(cards))} | ${show(registry.get(count))}`
    if (both !== seen.at(-1)) seen.push(both)
  }
  const derived = Atom.readable((get) => {
    const results = [get(cards), get(count)]
    record()
    return results
  })
  const unsubscribers = [cards, count, derived].map((atom) =>
    registry.subscribe<unknown>(atom, record, { immediate: true })
  )
  await advance()
  await socket().answer("Count", 1)
  assert.deepEqual(seen, ["x | loading", "x | 1"])
  seen.length = 0
  return { ...page, seen, hideCount: () => unsubscribers.forEach((unsubscribe) => unsubscribe()) }
}

/** Lets a test see whether a promise has resolved: `value` is `undefined` until then. */
const track = <A>(promise: Promise<A>) => {
  const tracked: { value?: A } = {}
  const awaitValue = async () => {
    tracked.value = await promise
  }
  void awaitValue()
  return tracked
}

describe("the queries of a page", () => {
  it("if a state changes two queries, every listener sees both changes together", async () => {
    const { seen } = await openPageWithCount()
    await socket().state({ Cards: { value: ["x", "y"] }, Count: { value: 2 } })
    await socket().state({ Count: { error: toApiError(403), hasEnded: false }, Cards: { value: [] } })
    assert.deepEqual(seen, ["x,y | 2", " | 403 none"])
  })

  it("after a reconnect, the page keeps its state until all queries have a new result", async () => {
    const { isConnected, seen, shown } = await openPageWithCount()
    const shownIndex = ScriptedSocket.index
    await dropSocket()
    // The page asks for states that are not older than the one that it shows.
    assert.equal(socket().requests("~states")[0]!.payload.after, shownIndex)

    await socket().answer("Cards", ["x", "y"])
    assert.deepEqual(shown, ["x"])
    assert.isFalse(isConnected())

    await socket().answer("Count", 2)
    assert.strictEqual(seen.at(-1), "x,y | 2")
    assert.isTrue(isConnected())
    assert.notInclude(seen, "x,y | 1")
  })

  it("a query that gets 503 after a reconnect keeps its answer until the others change, and then shows the error", async () => {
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

  it("if the server interrupts one query, the page closes the socket, and shows no state that lacks that query", async () => {
    const { seen } = await openPageWithCount()
    const firstSocket = socket()
    await firstSocket.failWith("Count", { _tag: "Interrupt", fiberId: 1 })
    await firstSocket.answer("Cards", ["y"])
    assert.deepEqual(seen, ["x | 1"])
    assert.strictEqual(firstSocket.readyState, closed)
  })

  it("a listener that throws does not end the live queries", async () => {
    const { registry, shown } = await openPage()
    registry.subscribe(cards, () => assert.fail("a bug in the application"))
    await socket().answer("Cards", ["y"])
    await socket().answer("Cards", ["z"])
    assert.deepEqual(shown, ["x", "y", "z"])
  })
})

describe("optimistic updates", () => {
  it("a state that includes the first of two commands removes only its optimistic update, even before the reply", async () => {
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

  // The command has run, but has lost a race against that of another page, which has added the card "theirs".
  it.each([
    { refusal: "a declared error", error: "Taken", expected: "Taken" },
    { refusal: "a violated constraint", error: toApiError(409), expected: "409 none" }
  ])(
    "after $refusal, the optimistic update stays until the command's state arrives, and then the command fails",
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

  it("after a lost reply, the page asks the new stream about the command, and never shows its card twice", async () => {
    const { add, shown } = await openPage()
    void add("a")
    await advance()
    await dropSocket()
    assert.deepEqual(socket().requests("~states")[0]!.payload.keys, [listAddAttempts()[0]!.key])
    await socket().answer("Cards", ["x", "a"], { includes: true })
    assert.deepEqual(shown, ["x", "x a?", "x a"])
  })

  it("a command still counts as included if the server restarts the stream before that state is shown", async () => {
    const { add, seen } = await openPageWithCount()
    void add("a")
    await dropSocket()
    // This state includes the command, but cannot be shown yet, because `Count` has no new result.
    await socket().answer("Cards", ["x", "a"], { includes: true })
    // `isFirst` restarts the stream. This state does not name the command's key again.
    await socket().state({ Cards: { value: ["x", "a"] }, Count: { value: 2 } }, { isFirst: true })
    assert.deepEqual(seen, ["x,a? | 1", "x,a | 2"])
  })

  it("a query that is added while a command is pending shows that command's optimistic update", async () => {
    const { add, registry, unsubscribe } = await openPage()
    // End the page's query.
    unsubscribe()
    await advance(idleQueryMillis)
    void add("a")
    registry.mount(cards)
    await advance()
    await socket().answer("Cards", ["x"])
    assert.equal(show(registry.get(cards)), "x,a?")
  })

  it("an optimistic update that reads another query runs again when only that query changes", async () => {
    const { registry, seen } = await openPageWithCount()
    const command = board.command("Add", ({ title }, update) =>
      update("Cards", {}, (all, read) => (read("Count", {}) === 1 ? [...all, title] : all))
    )
    void registry.get(command)({ title: "a" })
    await socket().answer("Count", 2)
    assert.deepEqual(seen, ["x,a | 1", "x | 2"])
  })

  // In the next two tests, a page could take the command's key from the state, but ignore its result. It
  // would then remove the optimistic update too early, and show "x" again between "x a?" and "x a".
  it("a state that arrives just before its socket closes is shown whole or not at all", async () => {
    const { add, shown } = await openPage()
    void add("a")
    await advance()
    // Wait only for the microtask that delivers the frame, and then close the socket at once.
    void socket().answer("Cards", ["x", "a"], { includes: true })
    await Promise.resolve()
    await dropSocket()
    await socket().answer("Cards", ["x", "a"], { includes: true })
    assert.deepEqual(shown, ["x", "x a?", "x a"])
  })

  it("a state that arrives just before the server interrupts the query is shown whole or not at all", async () => {
    const { add, shown } = await openPage()
    void add("a")
    await advance()
    const closing = socket()
    void closing.answer("Cards", ["x", "a"], { includes: true })
    await closing.failWith("Cards", { _tag: "Interrupt", fiberId: 1 })
    await advance(reopenMillis)
    await socket().answer("Cards", ["x", "a"], { includes: true })
    assert.deepEqual(shown, ["x", "x a?", "x a"])
  })
})

describe("waiting for the state that includes a command", () => {
  it("a command with an early reply resolves only at its state, and others' changes are shown meanwhile", async () => {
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

  it("if no state includes a command five seconds after its reply, the page changes servers, but does not resend it", async () => {
    const { add, shown } = await openPage()
    const result = track(add("a"))
    await advance()
    await socket().reply("Add", { count: 1 })
    await advance(stateTimeoutMillis - 100)
    assert.lengthOf(ScriptedSocket.all, 1)

    // Pass the timeout, and give the page time to connect again.
    await advance(500)
    // The first state of a new stream is linearizable, so it includes the command even if it does not name
    // the key.
    await socket().answer("Cards", ["x", "a"])
    assert.strictEqual(result.value, 1)
    assert.lengthOf(ScriptedSocket.all, 2)
    assert.lengthOf(listAddAttempts(), 1)
    assert.deepEqual(shown, ["x", "x a?", "x a"])
  })

  it("if no server sends states, the page waits twice as long at each next server, even for new commands", async () => {
    const { add } = await openPage()
    // Each second, a new command gets its reply, but no state. The page changes servers after 5 and 15
    // seconds, and would do so again after 35.
    for (let second = 0; second < 34; second++) {
      void add("a")
      await advance()
      while (socket().open("Add").length > 0) await socket().reply("Add", { count: 1 })
      await advance(1_000)
    }
    assert.lengthOf(ScriptedSocket.all, 3)
  })

  it("if all servers go down after a reply, the command succeeds at its deadline, and its optimistic update stays", async () => {
    const { add, shown } = await openPage()
    const result = track(add("a"))
    await advance()
    await socket().reply("Add", { count: 1 })
    ScriptedSocket.isDown = true
    await dropSocket()
    // With the second of `dropSocket`, this reaches the deadline of two minutes.
    await advance(119_000)
    assert.equal(result.value, 1)

    // The servers return, and the page's next attempt to connect succeeds.
    ScriptedSocket.isDown = false
    await advance(2_500)
    await socket().answer("Cards", ["x", "a"])
    assert.deepEqual(shown, ["x", "x a?", "x a"])
  })

  it("a command that has its reply still succeeds if the user logs out before its state arrives", async () => {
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
})

describe("a stream that fails", () => {
  it("if the stream fails with 500, all queries show that error, and a command resolves at its reply", async () => {
    const { add, seen } = await openPageWithCount()
    await socket().refuse("~states", 500)
    const result = track(add("a"))
    await advance()
    await socket().reply("Add", { count: 1 })
    assert.equal(result.value, 1)

    // After a pause, the page opens a new stream, and recovers.
    await advance(reopenMillis)
    await socket().state({ Cards: { value: ["x", "a"] }, Count: { value: 2 } })
    assert.deepEqual(seen, ["500 none | 500 none", "x,a | 2"])
  })

  it("once the page has reopened a failed stream, a command waits for its state again", async () => {
    const { add } = await openPage()
    await socket().refuse("~states", 500)
    await advance(reopenMillis)
    const result = track(add("a"))
    await advance()
    await socket().reply("Add", { count: 1 })
    await socket().answer("Cards", ["x"])
    assert.isUndefined(result.value)
    await socket().answer("Cards", ["x", "a"], { includes: true })
    assert.equal(result.value, 1)
  })

  it("a page changes servers when its stream has failed three times, even if each stream delivered a state", async () => {
    const { add } = await openPage()
    void add("a")
    await advance()
    await socket().succeed("Add", { count: 1 })
    for (let failure = 0; failure < 3; failure++) {
      // This state names the key of the command that has already resolved, which must not reset the failure
      // count.
      await socket().state({}, { includes: true })
      await socket().refuse("~states", 503)
      await advance(reopenMillis)
    }
    assert.lengthOf(ScriptedSocket.all, 2)
  })
})
