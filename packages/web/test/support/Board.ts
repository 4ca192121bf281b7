/**
 * The fixture for most tests in `test/page`: a web page that shows a board of cards, and can add one. The
 * page's code (`MachineAtoms`) is real. There is no server and no state machine. Instead, the test plays the
 * server through a `ScriptedSocket`, on virtual time.
 */
import { Cause, Effect, Exit, Schema } from "effect"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import { afterEach, assert, beforeEach, onTestFinished, vi } from "vitest"
import type { ApiError } from "../../src/ApiError.ts"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { advance, ScriptedSocket } from "./ScriptedSocket.ts"

/**
 * A field whose default differs each time. If the page filled it in anew for each attempt, a retry would have
 * another input than the first attempt.
 */
const randomId = Schema.Finite.pipe(Schema.withConstructorDefault(Effect.sync(Math.random)))

export const contract = {
  commands: {
    Add: {
      payload: {
        title: Schema.NonEmptyString,
        id: randomId,
        // The same default, but in a nested object.
        label: Schema.optionalKey(Schema.Struct({ id: randomId }))
      },
      success: Schema.Struct({ count: Schema.Int }),
      error: Schema.Literal("Taken")
    }
  },
  queries: {
    Cards: { success: Schema.Array(Schema.String), error: Schema.Literal("Missing") },
    Count: { success: Schema.Int }
  }
}

/** The atoms of the page. It has two servers, so that a test can see it move from one to the other. */
export const board = MachineAtoms.make(contract, { urls: ["http://a/board", "wss://b/board"] })

/** The command `Add`, with an optimistic update that shows the new card "a" as "a?". */
const addCard = board.command("Add", ({ title }, update) =>
  update("Cards", {}, (all) => [...all, `${title}?`])
)

/**
 * Gives each test of a file fake timers, and `ScriptedSocket` as its `WebSocket`. Each test starts with
 * reachable servers, and with "ann" logged in. Call it at the top of the file.
 */
export const useScriptedSockets = () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] })
    const initialStatics = {
      all: [],
      index: 0,
      isDown: false,
      login: "ann",
      openMillis: () => 0,
      renewAfterMillis: 3_600_000
    }
    vi.stubGlobal("WebSocket", Object.assign(ScriptedSocket, initialStatics))
  })
  afterEach(() => {
    vi.useRealTimers()
    vi.unstubAllGlobals()
  })
}

/** The socket that was created last, which is normally the one that the page uses. */
export const socket = () => ScriptedSocket.all.at(-1)!

/** The payloads of all attempts of `Add`, on all sockets, including retries. */
export const listAddAttempts = () =>
  ScriptedSocket.all.flatMap((each) => each.requests("Add")).map(({ payload }) => payload)

/**
 * A declared error as it is, such as "Taken", or the status and outcome of an `ApiError`, such as "403 none".
 */
export const describeError = (cause: Cause.Cause<unknown>) => {
  const error = Cause.squash(cause) as ApiError | string
  return typeof error === "string" ? error : `${error.status} ${error.outcome}`
}

/**
 * Closes the current socket, and lets a second pass, in which the page can connect to its next server. The
 * close code 1006 means that the connection was lost.
 */
export const dropSocket = (code = 1006) => {
  socket().close(code)
  return advance(1_000)
}

/**
 * Returns a function that adds a card from the page with this registry. Its promise never rejects: it
 * resolves to the `count` of the reply, or to the text of `describeError`.
 */
export const makeAdd =
  (registry: AtomRegistry.AtomRegistry, command = addCard) =>
  (title: string, more: { label?: {} } = {}) =>
    registry
      .get(command)({ title, ...more })
      .then(Exit.match({ onSuccess: ({ count }) => count, onFailure: describeError }))

/**
 * Opens a page that subscribes to `Cards`, and answers that query with the single card "x". The page is
 * closed when the test ends. Returns:
 *
 * - `shown`: each text that the page has displayed since it has loaded, starting with "x". A text lists the
 *   cards, as in "x a?", or describes an error. A result that looks like the previous one is left out.
 * - `add` and `addWithoutUpdate`: add a card with and without an optimistic update (see `makeAdd`).
 * - `unsubscribe`: ends the subscription to `Cards`.
 */
export const openPage = async () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  const shown: Array<string> = []
  const toText = AsyncResult.match<ReadonlyArray<string>, unknown, string, string, string>({
    onInitial: () => "loading",
    onFailure: ({ cause }) => describeError(cause),
    onSuccess: ({ value }) => value.join(" ")
  })
  const unsubscribe = registry.subscribe(
    board.live("Cards", {}),
    (result) => {
      const text = toText(result)
      if (text !== shown.at(-1)) shown.push(text)
    },
    { immediate: true }
  )
  registry.mount(board.isConnected)
  await advance()
  await socket().answer("Cards", ["x"])
  assert.equal(shown.shift(), "loading")
  return {
    registry,
    shown,
    add: makeAdd(registry),
    addWithoutUpdate: makeAdd(registry, board.command("Add")),
    unsubscribe,
    isConnected: () => registry.get(board.isConnected)
  }
}
