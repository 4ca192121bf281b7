/** The login changes, and nobody calls `reconnect`. */
import { AtomRegistry } from "effect/reactivity"
import { assert, it, onTestFinished } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import {
  board,
  contract,
  dropSocket,
  makeAdd,
  openPage,
  sent,
  socket,
  useScriptedSockets
} from "../support/Board.ts"
import { advance, ScriptedSocket } from "../support/ScriptedSocket.ts"

useScriptedSockets()

const listCallers = () => sent().map(({ caller }) => caller)

const openPageWithoutQuery = () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  return makeAdd(registry)
}

it.each(["bob", null])(
  "commands stay Ann's when the next socket is that of %s, and her answers are dropped",
  async (login) => {
    const { add, shown } = await openPage()
    const sentBefore = add("a")
    await advance()
    ScriptedSocket.isDown = true
    await dropSocket()
    const queued = add("b")
    Object.assign(ScriptedSocket, { isDown: false, login })
    await advance(2_000)
    assert.equal(shown.at(-1), "loading")
    void add("c")
    const next = socket()
    await next.refuse("Add", 401)
    await next.refuse("Add", 401)
    assert.deepEqual([await sentBefore, await queued], ["401 unknown", "401 none"])
    assert.deepEqual(listCallers(), ["ann", "ann", "ann", login])
    await next.answer("Cards", ["theirs"])
    assert.deepEqual(shown, ["x", "x a?", "x a? b?", "loading", "theirs c?"])
  }
)

it("a command of a new page waits for the first socket, also if that is the second server's", async () => {
  ScriptedSocket.isDown = true
  void openPageWithoutQuery()("a")
  await advance()
  ScriptedSocket.isDown = false
  await advance(1_000)
  assert.deepEqual(listCallers(), ["ann"])
})

it("a page that has never had a socket keeps no command for whoever logs in during the outage", async () => {
  ScriptedSocket.isDown = true
  const add = openPageWithoutQuery()
  const result = add("a")
  await advance(1_000)
  Object.assign(ScriptedSocket, { isDown: false, login: "bob" })
  await advance(3_000)
  assert.lengthOf(sent(), 0)
  assert.equal(await result, "503 none")
  void add("b")
  await advance()
  assert.deepEqual(listCallers(), ["bob"])
})

it.each(["Cards", "Add"])("when %s is denied, the page finds a renewed token", async (name) => {
  ScriptedSocket.login = null
  const { add, shown } = await openPage()
  void add("a")
  await advance()
  ScriptedSocket.login = "ann"
  await (name === "Add" ? socket().refuse(name, 401) : socket().deny(name, 401))
  await advance(2_000)
  assert.equal(socket().caller, "ann")
  await socket().answer("Cards", ["y"])
  assert.equal(shown.at(-1), "y")
})

it("a page that stays denied keeps its socket, and checks its login less and less often", async () => {
  const { registry } = await openPage()
  const first = socket()
  await first.deny("Cards", 403)
  for (let second = 0; second < 120; second++) {
    await advance(1_000)
    assert.isTrue(registry.get(board.isConnected))
  }
  assert.isAtLeast(ScriptedSocket.all.length, 6)
  assert.isAtMost(ScriptedSocket.all.length, 14)
  assert.lengthOf(first.requests("Cards"), 1)
  assert.deepEqual(
    ScriptedSocket.all.slice(0, -1).filter(({ readyState }) => readyState === 1),
    [first]
  )
})

/** A page whose tokens are "ann 1", "ann 2" and so on. The server accepts only the one that is `valid`. */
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
  const tags = new Set<string>()
  registry.mount(atoms.live("Cards", {}))
  await advance()
  await socket().answer("Cards", ["x"])
  registry.subscribe(atoms.live("Cards", {}), ({ _tag }) => tags.add(_tag))
  return { provider, tags, add: makeAdd(registry, atoms.command("Add")) }
}

it.each([
  { when: "has expired", isDown: false },
  { when: "cannot be fetched for a while", isDown: true }
])("a page keeps its answers and pending commands when its token $when", async ({ isDown }) => {
  const { add, provider, tags } = await openPageWithToken()
  const result = add("a")
  await advance()
  Object.assign(provider, { valid: 2, isDown })
  await dropSocket()
  provider.isDown = false
  await advance(2_000)
  await socket().reply("Add", { count: 1 })
  await socket().answer("Cards", ["x", "a"], { includes: true })
  assert.deepEqual([await result, listCallers(), Array.from(tags)], [1, ["ann", "ann"], ["Success"]])
  assert.deepEqual(
    ScriptedSocket.all.map(({ caller, readyState }) => `${caller} ${readyState}`),
    ["ann 3", "null 3", "ann 1"]
  )
})

it("a page whose fresh token is refused too is logged out", async () => {
  const { tags } = await openPageWithToken()
  ScriptedSocket.verify = () => null
  await dropSocket()
  await advance(10_000)
  assert.deepEqual([tags.has("Initial"), ScriptedSocket.all.length, socket().readyState], [true, 3, 1])
})
