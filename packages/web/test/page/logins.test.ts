/**
 * Tests what a web page does when its login changes and the application does not call `reconnect`, for
 * example because a token has expired. The _caller_ of a socket is the user who was logged in when it was
 * opened, or `null` for a visitor. Each command names the caller who made it, and must never run as another
 * user.
 *
 * The page's client is real, and time is virtual. The test plays the servers through `socket()`, the page's
 * latest `ScriptedSocket`. `ScriptedSocket.login` is the user in the browser's cookie, at first "ann".
 * `openPage` (in `support/Board.ts`) opens a page whose live query `Cards` has the one card "x":
 *
 * - `shown` has each text that the page has displayed. In "x a?", the card "a" is an optimistic update.
 * - `add` calls the command `Add`. It resolves with the `count` in the reply, or with an error's status and
 *   outcome: "401 unknown" may have had an effect, and "401 none" has had none.
 */
import { AtomRegistry } from "effect/reactivity"
import { assert, describe, it, onTestFinished } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import {
  board,
  contract,
  dropSocket,
  makeAdd,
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

/** The caller that each attempt of a command has named, on all sockets. */
const listCallers = () => listAddAttempts().map(({ caller }) => caller)

/** Opens a page that does not connect before its first command. */
const openPageWithoutQuery = () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  return { add: makeAdd(registry) }
}

describe("commands across a change of the login", () => {
  it.each(["bob", null])(
    "if the next socket's caller is %s, Ann's answers are dropped, and her commands still name her",
    async (login) => {
      const { add, shown } = await openPage()

      // Ann makes one command before an outage, and one during it.
      const sentBefore = add("a")
      await advance()
      ScriptedSocket.isDown = true
      await dropSocket()
      const queued = add("b")

      // The page reconnects with another login.
      ScriptedSocket.isDown = false
      ScriptedSocket.login = login
      await advance(2_000)
      assert.equal(shown.at(-1), "loading")

      // The server refuses Ann's two commands on this socket. Only "c" is sent in the name of the new caller.
      void add("c")
      const newSocket = socket()
      await newSocket.refuse("Add", 401)
      await newSocket.refuse("Add", 401)
      assert.strictEqual(await sentBefore, "401 unknown")
      assert.strictEqual(await queued, "401 none")
      // The attempts are "a", "a" again, "b" and "c".
      assert.deepEqual(listCallers(), ["ann", "ann", "ann", login])
      await newSocket.answer("Cards", ["theirs"])
      assert.deepEqual(shown, ["x", "x a?", "x a? b?", "loading", "theirs c?"])
    }
  )

  it("if a new page's first server is down, its command waits for the second, and names that socket's caller", async () => {
    ScriptedSocket.isDown = true
    const { add } = openPageWithoutQuery()
    void add("a")
    await advance()
    ScriptedSocket.isDown = false
    await advance(1_000)
    assert.deepEqual(listCallers(), ["ann"])
  })

  it("if a new page reaches no server, its command fails, and is not sent as the user who logs in later", async () => {
    ScriptedSocket.isDown = true
    const { add } = openPageWithoutQuery()
    const result = add("a")
    await advance(1_000)

    ScriptedSocket.isDown = false
    ScriptedSocket.login = "bob"
    await advance(3_000)
    assert.lengthOf(listAddAttempts(), 0)
    assert.equal(await result, "503 none")

    void add("b")
    await advance()
    assert.deepEqual(listCallers(), ["bob"])
  })
})

describe("after a denial", () => {
  it.each([
    { call: "a live query", deny: () => socket().deny("Cards", 401) },
    { call: "a command", deny: () => socket().refuse("Add", 401) }
  ])(
    "when $call is denied, the page notices that the visitor has logged in, and changes its socket",
    async ({ deny }) => {
      ScriptedSocket.login = null
      const { add, shown } = await openPage()
      void add("a")
      await advance()
      ScriptedSocket.login = "ann"
      await deny()
      await advance(2_000)
      assert.equal(socket().caller, "ann")
      await socket().answer("Cards", ["y"])
      assert.equal(shown.at(-1), "y")
    }
  )

  it("a page that stays denied keeps its socket, and checks its login less and less often", async () => {
    const { registry } = await openPage()
    const firstSocket = socket()
    await firstSocket.deny("Cards", 403)
    for (let second = 0; second < 120; second++) {
      await advance(1_000)
      assert.isTrue(registry.get(board.isConnected))
    }

    // Each check briefly opens another socket. The pauses double from 1 to 30 seconds, and are shortened at
    // random by up to half, which gives about nine checks in two minutes.
    assert.isAtLeast(ScriptedSocket.all.length, 6)
    assert.isAtMost(ScriptedSocket.all.length, 14)
    assert.lengthOf(firstSocket.requests("Cards"), 1)
    // Leave out the socket of the latest check, which may still be running.
    const openSockets = ScriptedSocket.all.slice(0, -1).filter(({ readyState }) => readyState === open)
    assert.deepEqual(openSockets, [firstSocket])
  })
})

describe("a login with a token", () => {
  /**
   * Opens a page that logs in with a token instead of a cookie. The tokens are "ann 1", "ann 2" and so on,
   * and the server accepts only the one with the number `provider.valid`. The provider returns its `cached`
   * token until the page forces a refresh.
   *
   * `resultTags` collects the `_tag` of each later result of the live query. "Initial" means that its answer
   * was dropped.
   */
  const openPageWithToken = async () => {
    const provider = { cached: 1, valid: 1, isDown: false }
    ScriptedSocket.login = null
    ScriptedSocket.verify = (token) => (token === `ann ${provider.valid}` ? "ann" : null)
    const atoms = MachineAtoms.make(contract, {
      urls: ["ws://a/board"],
      token: ({ forceRefresh }) => {
        if (forceRefresh) provider.cached = provider.valid
        return provider.isDown
          ? Promise.reject(new Error("offline"))
          : Promise.resolve(`ann ${provider.cached}`)
      }
    })
    const registry = AtomRegistry.make()
    onTestFinished(() => registry.dispose())
    const resultTags = new Set<string>()
    registry.mount(atoms.live("Cards", {}))
    await advance()
    await socket().answer("Cards", ["x"])
    registry.subscribe(atoms.live("Cards", {}), ({ _tag }) => resultTags.add(_tag))
    return { provider, resultTags, add: makeAdd(registry, atoms.command("Add")) }
  }

  it.each([
    { when: "has expired", isDown: false },
    { when: "cannot be fetched for a while", isDown: true }
  ])("a page keeps its answers and pending commands when its token $when", async ({ isDown }) => {
    const { add, provider, resultTags } = await openPageWithToken()
    const result = add("a")
    await advance()

    // The cached token expires, and the page has to reconnect.
    provider.valid = 2
    provider.isDown = isDown
    await dropSocket()
    provider.isDown = false
    await advance(2_000)

    await socket().reply("Add", { count: 1 })
    await socket().answer("Cards", ["x", "a"], { includes: true })
    assert.strictEqual(await result, 1)
    assert.deepEqual(listCallers(), ["ann", "ann"])
    assert.deepEqual(Array.from(resultTags), ["Success"])
    // The second socket had the expired token. The page closed it, and tried again with a refreshed one.
    assert.deepEqual(
      ScriptedSocket.all.map(({ caller, readyState }) => ({ caller, readyState })),
      [
        { caller: "ann", readyState: closed },
        { caller: null, readyState: closed },
        { caller: "ann", readyState: open }
      ]
    )
  })

  it("if the server refuses the refreshed token too, the page drops its answers and goes on as a visitor", async () => {
    const { resultTags } = await openPageWithToken()
    ScriptedSocket.verify = () => null
    await dropSocket()
    await advance(10_000)
    assert.isTrue(resultTags.has("Initial"))
    // After the first socket, the page has opened one with the cached token, and one with the refreshed
    // token.
    assert.lengthOf(ScriptedSocket.all, 3)
    assert.strictEqual(socket().readyState, open)
  })
})
