/**
 * Tests `MachineAtoms`, the client of a web page: when its commands fail, when it leaves a server, and when
 * it opens, renews and closes its socket.
 *
 * The client is real, and time is virtual. The test plays the servers through `socket()`, the page's latest
 * `ScriptedSocket`. `openPage` (in `support/Board.ts`) opens a page whose live query `Cards` has the one card
 * "x":
 *
 * - `shown` has each text that the page has displayed. In "x a?", the card "a" is an optimistic update.
 * - `add` calls the command `Add`. It resolves with the `count` in the reply, or with an error's status and
 *   outcome: "504 unknown" may have had an effect, and "504 none" has had none.
 * - `listAddAttempts()` lists all attempts of `Add`, on all sockets.
 * - `dropSocket()` closes the socket, and gives the page a second to connect to the next server.
 */
import { Atom, AtomRegistry } from "effect/reactivity"
import { assert, describe, it, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import {
  board,
  contract,
  dropSocket,
  openPage,
  listAddAttempts,
  socket,
  useScriptedSockets
} from "../support/Board.ts"
import { advance, ScriptedSocket } from "../support/ScriptedSocket.ts"

useScriptedSockets()

// The values of a WebSocket's `readyState`.
const open = 1
const closed = 3

// WebSocket close codes (RFC 6455).
const abnormalClosure = 1006
const messageTooBig = 1009

const hourMillis = 3_600_000

/** The `readyState` of each socket that has been created, oldest first. */
const listReadyStates = () => ScriptedSocket.all.map(({ readyState }) => readyState)

describe("commands", () => {
  it("a command that gets 500, as for a state machine that was removed, fails without a retry", async () => {
    const { add } = await openPage()
    const result = add("a")
    await advance()
    await socket().refuse("Add", 500)
    // A retry would get no reply, and would have failed with 504 by the end of this time.
    await advance(180_000)
    assert.equal(await result, "500 none")
  })

  it("without a server, commands fail after two minutes, are undone, and are never sent again", async () => {
    const { add, shown } = await openPage()

    // "a" and "b" are sent before the outage, and "c" is made during it.
    const results = [add("a"), add("b")]
    await advance()
    ScriptedSocket.isDown = true
    await dropSocket()
    results.push(add("c"))

    // With the second of `dropSocket`, this is 119 seconds after "a" and "b". Then "c" reaches its two
    // minutes too.
    await advance(118_000)
    assert.equal(shown.at(-1), "x a? b? c?")
    await advance(2_000)
    assert.deepEqual(await Promise.all(results), ["504 unknown", "504 unknown", "504 none"])
    assert.equal(shown.at(-1), "x")

    // The servers return.
    ScriptedSocket.isDown = false
    await advance(10_000)
    assert.lengthOf(listAddAttempts(), 2)

    // The backoff has been reset since, so the page quickly replaces the next socket that it loses.
    socket().close(abnormalClosure)
    await advance(200)
    assert.equal(socket().readyState, open)
  })

  it("after a laptop has slept for an hour, its pending command fails instead of being sent again", async () => {
    const { add } = await openPage()
    const result = add("a")
    await advance()
    // The clock jumps, but no timer fires. By now the cluster has forgotten the command's idempotency key, so
    // a retry could apply it twice.
    vi.setSystemTime(Date.now() + hourMillis)
    await dropSocket()
    assert.lengthOf(listAddAttempts(), 1)
    assert.equal(await result, "504 unknown")
  })

  it("a page of an older release ignores a new field in a reply, and fails only the incompatible calls", async () => {
    const { add, isConnected } = await openPage()
    const results = Promise.all([add("a"), add("b"), add("c")])
    await advance()
    // The page cannot decode the reply to "a", and the server refuses the payload of "b".
    await socket().reply("Add", "another type")
    await socket().refuse("Add", 400)
    // The server skips "c" (424), because "b" has not run. The retry of "c" gets a reply with a new field.
    await socket().refuse("Add", 424)
    await socket().succeed("Add", { count: 1, added: true })
    assert.deepEqual(await results, ["500 unknown", "400 none", 1])
    assert.isTrue(isConnected())
  })

  it("a command with an invalid payload fails at once, and shows no optimistic update", async () => {
    const { add, shown } = await openPage()
    // The contract forbids an empty title.
    assert.equal(await add(""), "400 none")
    assert.deepEqual(shown, ["x"])
  })

  it("a command fails without a retry if the server closes the socket because it is too large", async () => {
    const { add } = await openPage()
    const result = add("large")
    await advance()
    await dropSocket(messageTooBig)
    assert.lengthOf(listAddAttempts(), 1)
    assert.equal(await result, "413 unknown")
  })

  it("while 1,000 commands are pending, a further one fails at once", async () => {
    const { add, unsubscribe } = await openPage()
    // Stop listening, so that the test does not display a thousand optimistic updates.
    unsubscribe()
    await advance()
    for (let count = 0; count < 1_000; count++) void add("a")
    assert.equal(await add("a"), "429 none")
  })
})

describe("failing servers", () => {
  it("a page leaves a frozen server, and keeps its answer as waiting until the next server answers", async () => {
    const { isConnected, registry, shown } = await openPage()

    // A server that only answers pings is healthy.
    await advance(20_000)
    assert.isTrue(isConnected())

    // The page pings every two seconds, and waits five for a pong.
    socket().isFrozen = true
    await advance(7_000)
    assert.isFalse(isConnected())
    assert.isTrue(registry.get(board.live("Cards", {})).waiting)
    assert.lengthOf(ScriptedSocket.all, 2)

    await socket().answer("Cards", ["y"])
    assert.isTrue(isConnected())
    assert.deepEqual(shown, ["x", "y"])
  })

  // The calls are a live query, a command, and the stream that carries the results of all live queries.
  it.each(["Cards", "Add", "~states"])(
    "a page moves to the next server when the call %s has got 503 three times",
    async (name) => {
      const { add } = await openPage()
      void add("a")
      await advance()
      for (let failure = 0; failure < 3; failure++) {
        assert.lengthOf(ScriptedSocket.all, 1)
        await socket().refuse(name, 503)
        await advance(1_000)
      }
      assert.lengthOf(ScriptedSocket.all[1]!.requests(name), 1)
    }
  )

  it("if every server gives a query 503, the page changes servers only three times in 15 failures", async () => {
    await openPage()
    for (let failure = 0; failure < 15; failure++) {
      await socket().refuse("Cards", 503)
      // The longest backoff is two seconds.
      await advance(2_100)
    }
    const serverChanges = ScriptedSocket.all.length - 1
    assert.strictEqual(serverChanges, 3)
  })
})

describe("logouts and denials", () => {
  it("a logout closes the socket before the cookie changes, and drops commands and answers in all tabs", async () => {
    const otherTab = await openPage()
    const { add, registry, shown } = await openPage()
    // The second command is so large that it waits in the page for the first, and so is never sent.
    const results = Promise.all([add("a"), add("b".repeat(20_000)), otherTab.add("c")])
    await advance()

    // The callback stands for the application's logout request. While it runs, only the other tab has a
    // socket.
    await registry.get(board.reconnect)(async () => {
      await advance(5_000)
      assert.deepEqual(listReadyStates(), [open, closed])
    })
    assert.deepEqual(await results, ["401 unknown", "401 none", "401 unknown"])

    // Each tab then opens a second socket, on which it repeats its query, but no command.
    await advance(1_000)
    assert.strictEqual(shown.at(-1), "loading")
    assert.strictEqual(otherTab.shown.at(-1), "loading")
    const queriesPerSocket = ScriptedSocket.all.map((each) => each.requests("Cards").length)
    assert.deepEqual(queriesPerSocket, [1, 1, 1, 1])
    // These are the first attempts of "a" and "c".
    assert.lengthOf(listAddAttempts(), 2)
  })

  it("a denial replaces a query's answer at once, and the page asks again on its next socket", async () => {
    const { add, shown } = await openPage()
    void add("a")
    await socket().deny("Cards", 403)
    await dropSocket()
    await socket().answer("Cards", ["y"])
    assert.deepEqual(shown, ["x", "x a?", "403 none", "y a?"])
  })
})

describe("opening and closing the socket", () => {
  it("disposing the registry closes its socket", async () => {
    const { registry } = await openPage()
    registry.dispose()
    await advance()
    assert.equal(socket().readyState, closed)
  })

  it("a registry closes its socket when none of its atoms has been used for ten seconds", async () => {
    const unmount = AtomRegistry.make().mount(board.live("Cards", {}))
    await advance()
    unmount()
    await advance(9_000)
    assert.equal(socket().readyState, open)
    await advance(3_000)
    assert.deepEqual(listReadyStates(), [closed])
  })

  it("server-side rendering opens no socket, and needs no absolute URL", async () => {
    const atoms = MachineAtoms.make(contract, { urls: ["/board"] })
    const render = Atom.getServerValue(AtomRegistry.make())
    const keep = MachineAtoms.keepPrevious()
    for (const atom of [atoms.live("Cards", {}), atoms.once("Cards", {}), keep(atoms.live("Cards", {}))])
      assert.equal(render(atom)._tag, "Initial")
    assert.isFalse(render(atoms.isConnected))
    assert.strictEqual(render(atoms.pendingCommands), 0)
    assert.isFunction(render(atoms.command("Add")))
    assert.isFunction(render(atoms.reconnect))
    await advance(1_000)
    assert.isEmpty(ScriptedSocket.all)

    // Reading an atom normally does connect. That fails, because Node has no `location` to resolve the URL
    // against.
    assert.throws(() => AtomRegistry.make().get(atoms.isConnected), '"/board" is invalid')
  })
})

// A server ends each socket after some time. It tells the page when to _renew_ the socket before that: to
// open another one to the same server, and switch to it.
describe("renewing the socket", () => {
  const renewAfterMillis = 60_000

  it("a page renews its socket at the same server, and its atoms do not change", async () => {
    ScriptedSocket.renewAfterMillis = renewAfterMillis
    const { registry } = await openPage()
    const changes: Array<unknown> = []
    for (const atom of [board.isConnected, board.live("Cards", {})])
      registry.subscribe<unknown>(atom, (value) => changes.push(value))
    await advance(renewAfterMillis + 500)
    await socket().answer("Cards", ["x"])
    await advance(10_000)
    assert.deepEqual(
      ScriptedSocket.all.map(({ url }) => url),
      ["ws://a/board", "ws://a/board"]
    )
    assert.deepEqual(listReadyStates(), [closed, open])
    assert.isEmpty(changes)
  })

  it("a page uses its old socket while the new one opens, and keeps it if the new one times out", async () => {
    ScriptedSocket.renewAfterMillis = renewAfterMillis
    const { isConnected, shown } = await openPage()
    const oldSocket = socket()
    ScriptedSocket.openMillis = () => hourMillis
    await advance(renewAfterMillis + 1_000)
    await oldSocket.answer("Cards", ["y"])
    await advance(10_000)
    assert.deepEqual(shown, ["x", "y"])
    assert.isTrue(isConnected())
    assert.deepEqual(listReadyStates(), [open, closed])
  })

  it.each([
    { fault: "the new socket ends", fail: () => dropSocket() },
    { fault: "no answer comes for three seconds", fail: () => advance(3_000) }
  ])("a renewal counts as an outage if $fault", async ({ fail }) => {
    ScriptedSocket.renewAfterMillis = renewAfterMillis
    const { isConnected, registry } = await openPage()
    await advance(renewAfterMillis + 200)
    assert.isTrue(isConnected())
    await fail()
    assert.isFalse(isConnected())
    assert.isTrue(registry.get(board.live("Cards", {})).waiting)
  })
})

describe("invalid arguments", () => {
  it("make throws if it has no URL, or an invalid one", () => {
    assert.throws(() => MachineAtoms.make(contract, { urls: [] }), "at least one server")
    assert.throws(() => MachineAtoms.make(contract, { urls: ["localhost:80"] }), "expected a URL")
  })

  it("command throws for a name that is not a command of the contract", () => {
    // @ts-expect-error `Cards` is a query
    assert.throws(() => board.command("Cards"), "Cards is not among the contract's commands")
  })
})

// This is a test for the type checker.
// @ts-expect-error an optimistic update must return the type of the query's answer, which is an array of strings
board.command("Add", (_, update) => update("Cards", {}, () => [1]))
