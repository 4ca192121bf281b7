/**
 * The application on each server of a `LabHarness` test, like that of the tester in MIT's 6.5840 labs. It
 * reads the committed entries from `applyCh`, keeps their commands in a list, and takes snapshots of the
 * list.
 *
 * It checks that the indexes arrive in order, that all servers get the same entry at an index, and that each
 * restored snapshot holds exactly the commands up to its index.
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
   * How much a server applies between two of its snapshots, in entries or in bytes of commands. By default,
   * it takes no snapshots.
   */
  readonly snapshotEvery?: { readonly entries: number } | { readonly bytes: number } | undefined
}

/** What a server has applied or restored since its last start. Its snapshot is this value as JSON. */
interface State {
  /** The log index of the last entry that the state includes. */
  index: number
  readonly commands: Array<string>
}

/** An entry of the log. It has no command if Raft has added it itself, like a leader's no-op. */
interface Entry {
  readonly term: number
  readonly command: string | undefined
}

export const encode = (text: string): Uint8Array => new TextEncoder().encode(text)
const decode = (bytes: Uint8Array): string => new TextDecoder().decode(bytes)

export type LabService = ReturnType<typeof make>

/** Creates the service for all servers of one test, so that it can compare what they apply. */
export const make = ({ snapshotEvery }: Options) => {
  /** At each index, the entry that was first applied there by any server. Index 1 is at `log[0]`. */
  const log: Array<Entry> = []
  const states = new Map<string, State>()
  const failed = Deferred.makeUnsafe<never>()
  let installs = 0

  /** The commands among the entries up to and including this index. */
  const commandsUpTo = (index: number) => log.slice(0, index).flatMap(({ command }) => command ?? [])

  /** Checks a message from a server's `applyCh`, applies it, and returns the server's new state. */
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
    // The first server to reach an index records its entry, and every later one must have the same.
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

  const isSnapshotDue = (entries: number, bytes: number): boolean => {
    if (snapshotEvery === undefined) return false
    return "entries" in snapshotEvery ? entries >= snapshotEvery.entries : bytes >= snapshotEvery.bytes
  }

  /** Applies one server's messages, and takes its snapshots, until the server stops. */
  const runApplier = Effect.fnUntraced(function* (raft: Raft["Service"]) {
    /** How much has been applied since the server last took or restored a snapshot. */
    let sinceSnapshot = { entries: 0, bytes: 0 }
    while (true) {
      const message = yield* Queue.take(raft.applyCh)
      const state = applyMessage(raft.nodeId, message)
      sinceSnapshot.entries += 1
      if (message._tag === "Command") sinceSnapshot.bytes += message.command.byteLength
      if (message._tag === "Snapshot") sinceSnapshot = { entries: 0, bytes: 0 }
      if (isSnapshotDue(sinceSnapshot.entries, sinceSnapshot.bytes)) {
        yield* raft.snapshot(state.index, encode(JSON.stringify(state)))
        sinceSnapshot = { entries: 0, bytes: 0 }
      }
    }
  })

  return {
    /**
     * Runs the service on a server. It is built at each start of the server, and begins with an empty state.
     */
    layer: Layer.effectDiscard(
      Raft.use((raft) => {
        states.set(raft.nodeId, { index: 0, commands: [] })
        return runApplier(raft).pipe(
          Effect.catch((error) =>
            specificOf(error.reason)._tag === "ShuttingDown" ? Effect.void : Effect.die(error)
          ),
          // Nobody joins this fiber, so a failed assertion reaches the test only through `failed`.
          Effect.catchDefect((defect) => Deferred.die(failed, defect)),
          Effect.forkScoped
        )
      })
    ),
    /** Never succeeds. Dies when a check fails, or when a node stops by itself. */
    failed: Deferred.await(failed),
    /** What a server has applied. One that is down keeps the state that it had. */
    stateOf: (server: string): Readonly<State> => states.get(server) ?? { index: 0, commands: [] },
    /** The command at an index. It is `undefined` if no server has applied one there. */
    commandAt: (index: number): string | undefined => log[index - 1]?.command,
    commandsUpTo,
    /**
     * How often a snapshot has replaced a state that was not empty. Such a snapshot must come from a leader,
     * because a server restores its own only when it starts.
     */
    installs: () => installs
  }
}
