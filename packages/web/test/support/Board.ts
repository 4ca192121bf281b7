/** A page with live queries and one command, whose server is a `ScriptedSocket`. */
import { Cause, Effect, Exit, Schema } from "effect"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import { afterEach, assert, beforeEach, onTestFinished, vi } from "vitest"
import type { ApiError } from "../../src/ApiError.ts"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { advance, ScriptedSocket } from "./ScriptedSocket.ts"

const id = Schema.Finite.pipe(Schema.withConstructorDefault(Effect.sync(Math.random)))
export const contract = {
  commands: {
    Add: {
      payload: { title: Schema.NonEmptyString, id, label: Schema.optionalKey(Schema.Struct({ id })) },
      success: Schema.Struct({ count: Schema.Int }),
      error: Schema.Literal("Taken")
    }
  },
  queries: {
    Cards: { success: Schema.Array(Schema.String), error: Schema.Literal("Missing") },
    Count: { success: Schema.Int }
  }
}
export const board = MachineAtoms.make(contract, { urls: ["http://a/board", "wss://b/board"] })
const addCard = board.command("Add", ({ title }, update) =>
  update("Cards", {}, (all) => [...all, `${title}?`])
)

/** Call it at the top of a test file. */
export const useScriptedSockets = () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"] })
    const network = {
      all: [],
      index: 0,
      isDown: false,
      login: "ann",
      openMillis: () => 0,
      renewAfterMillis: 3_600_000
    }
    vi.stubGlobal("WebSocket", Object.assign(ScriptedSocket, network))
  })
  afterEach(() => {
    vi.useRealTimers()
    vi.unstubAllGlobals()
  })
}

export const socket = () => ScriptedSocket.all.at(-1)!
export const sent = () =>
  ScriptedSocket.all.flatMap((each) => each.requests("Add")).map(({ payload }) => payload)
export const describeError = (cause: Cause.Cause<unknown>) => {
  const error = Cause.squash(cause) as ApiError | string
  return typeof error === "string" ? error : `${error.status} ${error.outcome}`
}
export const dropSocket = (code = 1006) => {
  socket().close(code)
  return advance(1_000)
}

export const makeAdd =
  (registry: AtomRegistry.AtomRegistry, command = addCard) =>
  (title: string, more: { label?: {} } = {}) =>
    registry
      .get(command)({ title, ...more })
      .then(Exit.match({ onSuccess: ({ count }) => count, onFailure: describeError }))

/** `shown` has everything that the page has displayed since the first answer, which is "x". */
export const openPage = async () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  const shown: Array<string> = []
  const show = AsyncResult.match<ReadonlyArray<string>, unknown, string, string, string>({
    onInitial: () => "loading",
    onFailure: ({ cause }) => describeError(cause),
    onSuccess: ({ value }) => value.join(" ")
  })
  const unsubscribe = registry.subscribe(
    board.live("Cards", {}),
    (result) => show(result) !== shown.at(-1) && shown.push(show(result)),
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
    addPlainly: makeAdd(registry, board.command("Add")),
    unsubscribe,
    isConnected: () => registry.get(board.isConnected)
  }
}
