/**
 * The service that the labs' tester runs on each server: it reads `applyCh`, keeps the commands, and takes
 * snapshots of them. It checks that the indexes arrive in order, and that all servers get the same entry at
 * an index.
 */
import { assert } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { type ApplyMsg, Raft } from "../../src/Raft.ts"
import { specificOf } from "../../src/RaftError.ts"

export interface Options {
  /**
   * How much a server applies between two of its snapshots: messages, or bytes of commands. Default: it takes
   * none.
   */
  readonly snapshotEvery?: { readonly entries: number } | { readonly bytes: number } | undefined
}

/** What a server has applied since its last start. Its snapshot is this value as JSON. */
interface State {
  index: number
  readonly commands: Array<string>
}

/** An entry of Raft's own has no command. */
interface Entry {
  readonly term: number
  readonly command: string | undefined
}

export const encode = (text: string): Uint8Array => new TextEncoder().encode(text)
const decode = (bytes: Uint8Array): string => new TextDecoder().decode(bytes)

export type LabService = ReturnType<typeof make>

export const make = ({ snapshotEvery }: Options) => {
  /** The entries that any server has applied. Index 1 comes first. */
  const log: Array<Entry> = []
  const states = new Map<string, State>()
  const failed = Deferred.makeUnsafe<never>()
  let installs = 0

  const commandsUpTo = (index: number) => log.slice(0, index).flatMap(({ command }) => command ?? [])

  const applyMessage = (server: string, message: ApplyMsg): State => {
    const state = states.get(server)!
    const { index, term } = message
    if (message._tag === "Snapshot") {
      assert.isAbove(index, state.index, `${server} got a snapshot of what it has applied`)
      const restored = JSON.parse(decode(message.snapshot)) as State
      assert.deepStrictEqual(restored, { index, commands: commandsUpTo(index) }, `the snapshot at ${server}`)
      assert.strictEqual(term, log[index - 1]?.term, `the term of the snapshot at ${server}`)
      if (state.index > 0) installs += 1
      states.set(server, restored)
      return restored
    }
    assert.strictEqual<number>(index, state.index + 1, `${server} applies out of order`)
    const command = message._tag === "Command" ? decode(message.command) : undefined
    log[index - 1] ??= { term, command }
    assert.deepStrictEqual(
      { term, command },
      log[index - 1],
      `${server} differs from another server at ${index}`
    )
    state.index = index
    if (command !== undefined) state.commands.push(command)
    return state
  }

  const isSnapshotDue = (entries: number, bytes: number): boolean =>
    snapshotEvery !== undefined &&
    ("entries" in snapshotEvery ? entries >= snapshotEvery.entries : bytes >= snapshotEvery.bytes)

  const runApplier = Effect.fnUntraced(function* (raft: Raft["Service"]) {
    let since = { entries: 0, bytes: 0 }
    while (true) {
      const message = yield* Queue.take(raft.applyCh)
      const state = applyMessage(raft.nodeId, message)
      since.entries += 1
      if (message._tag === "Command") since.bytes += message.command.byteLength
      if (message._tag === "Snapshot") since = { entries: 0, bytes: 0 }
      if (isSnapshotDue(since.entries, since.bytes)) {
        yield* raft.snapshot(state.index, encode(JSON.stringify(state)))
        since = { entries: 0, bytes: 0 }
      }
    }
  })

  return {
    /** Built at each start of a server. */
    layer: Layer.effectDiscard(
      Raft.use((raft) => {
        states.set(raft.nodeId, { index: 0, commands: [] })
        return runApplier(raft).pipe(
          Effect.catch((error) =>
            specificOf(error.reason)._tag === "ShuttingDown" ? Effect.void : Effect.die(error)
          ),
          Effect.catchDefect((defect) => Deferred.die(failed, defect)),
          Effect.forkScoped
        )
      })
    ),
    /** Never succeeds. Dies when a check fails, or when a node stops by itself. */
    failed: Deferred.await(failed),
    /** A server that is down keeps the state that it had. */
    stateOf: (server: string): Readonly<State> => states.get(server) ?? { index: 0, commands: [] },
    commandAt: (index: number): string | undefined => log[index - 1]?.command,
    commandsUpTo,
    /** How often a snapshot has replaced a state that was not empty. Such a snapshot is a leader's. */
    installs: () => installs
  }
}
