/**
 * The fixture for the tests of a page's answers and lists: a chat, whose queries have payloads and return
 * rows. As in `Board.ts`, the page's code is real, and the test plays the server through a `ScriptedSocket`.
 */
import { Schema } from "effect"
import { AsyncResult, type Atom, AtomRegistry } from "effect/reactivity"
import { onTestFinished } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { describeError, socket } from "./Board.ts"
import { advance } from "./ScriptedSocket.ts"

const room = Schema.String
const bound = Schema.optionalKey(Schema.Natural)
const Rows = Schema.Array(Schema.Struct({ id: Schema.Int, at: Schema.optionalKey(Schema.Date) }))
const contract = {
  commands: { Send: {} },
  queries: {
    // `after`, `through` and `limit` are the fields with which a live list asks for a part of the rows.
    Messages: { payload: { room, after: bound, through: bound, limit: bound }, success: Rows },
    // The rows of this answer are nested in an object.
    Room: { payload: { room }, success: Schema.Struct({ topic: Schema.String, rows: Rows }) },
    Count: { payload: { room, since: bound }, success: Schema.Int }
  }
}

/** The atoms of the page. */
export const chat = MachineAtoms.make(contract, { urls: ["ws://a/chat"] })

/** Opens a page, which connects to its server but has no queries yet. It is closed when the test ends. */
export const makeRegistry = () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  registry.mount(chat.isConnected)
  return registry
}

/**
 * Subscribes to an atom until `leave` is called, and lets the page send its requests. `seen` gets a text for
 * each value of the atom: "loading", a description of its error, or what `describe` makes of its answer. An
 * answer ends in "…" while it is `waiting`, for example because the page has lost its server.
 */
export const watch = async <A>(
  registry: AtomRegistry.AtomRegistry,
  atom: Atom.Atom<AsyncResult.AsyncResult<A, unknown>>,
  describe: (value: A) => string = String
) => {
  const seen: Array<string> = []
  const toText = AsyncResult.match<A, unknown, string, string, string>({
    onInitial: () => "loading",
    onFailure: ({ cause }) => describeError(cause),
    onSuccess: ({ value, waiting }) => describe(value) + (waiting ? "…" : "")
  })
  const leave = registry.subscribe(atom, (result) => seen.push(toText(result)), { immediate: true })
  await advance()
  return { seen, leave }
}

/** The inputs of the calls of this query that are still open on the current socket. */
export const listOpen = (name: string) =>
  socket()
    .open(name)
    .map(({ payload }) => payload.input)
