/** A page whose queries have payloads and rows, with a `ScriptedSocket` as its server. */
import { Schema } from "effect"
import { AsyncResult, type Atom, AtomRegistry } from "effect/reactivity"
import { onTestFinished } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { describeError, socket } from "./Board.ts"
import { advance } from "./ScriptedSocket.ts"

const [room, bound] = [Schema.String, Schema.optionalKey(Schema.Natural)]
const Rows = Schema.Array(Schema.Struct({ id: Schema.Int, at: Schema.optionalKey(Schema.Date) }))
const contract = {
  commands: { Send: {} },
  queries: {
    Messages: { payload: { room, after: bound, through: bound, limit: bound }, success: Rows },
    Room: { payload: { room }, success: Schema.Struct({ topic: Schema.String, rows: Rows }) },
    Count: { payload: { room, since: bound }, success: Schema.Int }
  }
}
export const chat = MachineAtoms.make(contract, { urls: ["ws://a/chat"] })

export const makeRegistry = () => {
  const registry = AtomRegistry.make()
  onTestFinished(() => registry.dispose())
  registry.mount(chat.isConnected)
  return registry
}

/** Mounts an atom. `seen` has a text for each of its values, which ends in "…" while it is `waiting`. */
export const watch = async <A>(
  registry: AtomRegistry.AtomRegistry,
  atom: Atom.Atom<AsyncResult.AsyncResult<A, unknown>>,
  describe: (value: A) => string = String
) => {
  const seen: Array<string> = []
  const show = AsyncResult.match<A, unknown, string, string, string>({
    onInitial: () => "loading",
    onFailure: ({ cause }) => describeError(cause),
    onSuccess: ({ value, waiting }) => describe(value) + (waiting ? "…" : "")
  })
  const leave = registry.subscribe(atom, (result) => seen.push(show(result)), { immediate: true })
  await advance()
  return { seen, leave }
}

/** The payloads of the open calls of a query. */
export const listOpen = (name: string) =>
  socket()
    .open(name)
    .map(({ payload }) => payload.input)
