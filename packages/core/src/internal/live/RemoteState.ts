/**
 * The state and its changes for remote clients.
 *
 * A state is sent in chunks, each encoded when the client has credit for it. So a slow client costs a reference to an
 * immutable state, and not a copy. After a lost connection the client drops the chunks and begins again, because the next
 * node has another state.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../BinaryCodec.ts"
import { LogIndex } from "../model/LogIndex.ts"
import type { Subscription } from "../model/Machine.ts"
import { Term } from "../model/Term.ts"
import type { AppliedCommand, History, Position, StateAt, Update } from "../model/History.ts"
import type { Decoder, StateCodec } from "../state/StateCodec.ts"

/** The codec of the state in a version of the machine. */
export type CodecOf = (version: number) => StateCodec<unknown>

/** A chunk of a state, or commands that follow the previous item. */
const Item = Schema.Struct({
  chunk: Schema.optionalKey(
    Schema.Struct({
      index: Schema.Natural,
      version: Schema.Natural,
      isFirst: Schema.Boolean,
      isLast: Schema.Boolean,
      bytes: Schema.Uint8Array
    })
  ),
  commands: Schema.Array(
    Schema.Struct({
      meta: Schema.Struct({
        index: LogIndex,
        term: Term,
        timestampMillis: Schema.Finite,
        termStartMillis: Schema.Finite,
        uptimeMillis: Schema.Finite,
        machineVersion: Schema.Natural
      }),
      bytes: Schema.Uint8Array
    })
  )
})

export const item = BinaryCodec.fromSchema(Item)

// --- the node -----------------------------------------------------------------------------------------

/** The size of an item, unless one command is larger. */
const maxItemBytes = 64 * 1024

/**
 * The commands that are kept for a client while it receives a state, and until it has caught up. The history is too short
 * for that: the client would get one state after the other. All clients share the commands themselves.
 */
const maxBacklogBytes = 32 * 1024 * 1024

/** About what a command takes in memory. */
const sizeOf = ({ bytes }: AppliedCommand): number => 256 + bytes.byteLength

function* itemsOf(
  { index, state, version }: StateAt<unknown>,
  makeCodec: CodecOf
): Generator<Uint8Array, void> {
  let isFirst = true
  let held: Uint8Array | undefined
  const encode = (bytes: Uint8Array, isLast: boolean) =>
    item.encode({ chunk: { index, version, isFirst, isLast, bytes }, commands: [] })
  for (const chunk of makeCodec(version).encode(state))
    for (let at = 0; at < chunk.byteLength; at += maxItemBytes) {
      if (held !== undefined) {
        yield encode(held, false)
        isFirst = false
      }
      held = chunk.subarray(at, at + maxItemBytes)
    }
  yield encode(held!, true)
}

/** Its index is that of the last entry, which every node reaches, also one that was restored after the last change. */
const appliedState = ({ appliedIndex, state, version }: History) => ({
  index: appliedIndex,
  state,
  version
})

/** The answer to the query for the state: the first item. If more follow, the client gets them from {@link openState}. */
export const firstItem = (history: History, makeCodec: CodecOf): Uint8Array =>
  itemsOf(appliedState(history), makeCodec).next().value!

/** Serves one state, as soon as this node has applied the entry at `index`. */
export const openState = (
  history: History,
  makeCodec: CodecOf,
  index: number,
  onReady: () => void
): Subscription => {
  let items: Iterator<Uint8Array, void> | undefined
  return {
    next: () => {
      if (history.appliedIndex >= index) items ??= itemsOf(appliedState(history), makeCodec)
      return items?.next().value ?? undefined
    },
    close: history.onReached(index, onReady)
  }
}

/** Serves `changes`. `version` is the highest one that the client supports. */
export const openChanges = (
  history: History,
  makeCodec: CodecOf,
  { version, ...start }: Position & { readonly version: number },
  onReady: () => void
): Subscription => {
  /** Where the client will be after `items` and `backlog`. */
  let position: Position = start
  let items: Iterator<Uint8Array, void> | undefined
  const backlog: Array<AppliedCommand> = []
  let backlogBytes = 0

  const keep = ({ commands }: Update<unknown>): void => {
    for (const command of commands) backlogBytes += sizeOf(command)
    backlog.push(...commands)
    position = { after: history.index, hasState: true }
  }

  const takeBacklog = (): Uint8Array => {
    const leftBytes = backlogBytes - maxItemBytes
    let count = 0
    do backlogBytes -= sizeOf(backlog[count++]!)
    while (count < backlog.length && backlogBytes - sizeOf(backlog[count]!) >= leftBytes)
    return item.encode({ commands: backlog.splice(0, count) })
  }

  const next = (): Uint8Array | undefined => {
    if (history.version > version)
      throw new Error(
        `the group runs version ${history.version} of the state machine, but this client supports only versions up to ${version}; upgrade it`
      )
    const chunk = items?.next().value
    if (chunk !== undefined) return chunk
    items = undefined
    if (backlog.length > 0) return takeBacklog()
    const update = history.since(position)
    if (update.from === undefined && update.commands.length === 0) return undefined
    const shared = update.from === undefined ? encodeShared(update) : undefined
    if (shared !== undefined) {
      position = { after: history.index, hasState: true }
      return shared
    }
    if (update.from !== undefined) items = itemsOf(update.from, makeCodec)
    keep(update)
    return next()
  }

  const close = history.onChange(() => {
    if ((items !== undefined || backlog.length > 0) && backlogBytes < maxBacklogBytes) {
      const update = history.since(position)
      if (update.from === undefined && update.commands.length > 0) keep(update)
    }
    onReady()
  })
  return { next, close }
}

const encodings = new WeakMap<Update<unknown>, Uint8Array>()

/** Most clients get the same few commands, which are encoded once. `undefined` if they need several items. */
const encodeShared = (update: Update<unknown>): Uint8Array | undefined => {
  const { commands } = update
  if (
    !encodings.has(update) &&
    commands.reduce((bytes, command) => bytes + sizeOf(command), 0) <= maxItemBytes
  )
    encodings.set(update, item.encode({ commands }))
  return encodings.get(update)
}

// --- the client ---------------------------------------------------------------------------------------

/**
 * Returns a function that decodes the items of one stream, also across lost connections. A state is in the result for its
 * last chunk. Other fibers run between the steps.
 */
export const receiver = (makeCodec: CodecOf) => {
  let decoder: Decoder<unknown> | undefined
  const decode = Effect.fnUntraced(function* (chunk: NonNullable<typeof Item.Type.chunk>) {
    const { bytes, index, isFirst, isLast, version } = chunk
    if (isFirst) decoder = makeCodec(version).decoder()
    const current = decoder!
    current.add(bytes)
    while (current.step()) yield* Effect.yieldNow
    if (!isLast) return yield* Effect.as(Effect.yieldNow, { commands: [] })
    decoder = undefined
    return { from: { index, version, state: current.finish() }, commands: [] }
  })
  return ({ commands, chunk }: typeof Item.Type): Effect.Effect<Update<unknown>> =>
    chunk === undefined ? Effect.succeed({ commands }) : decode(chunk)
}
