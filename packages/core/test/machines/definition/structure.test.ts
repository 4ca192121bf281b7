/**
 * Tests a state machine whose state is a `Structure`: a mutable object that writes and restores its own
 * snapshots. Only such a machine can define streams. This one also has a hand-written codec for its command.
 * It runs on real nodes, in `layerMemory` or in a test cluster.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as BinaryCodec from "../../../src/BinaryCodec.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { specificOf } from "../../../src/RaftError.ts"

interface ChatState {
  lines: Array<string>
  /** The `onReady` callback of each open stream. These belong to this node, and are not in a snapshot. */
  readonly readers: Set<() => void>
}

const linesCodec = BinaryCodec.fromSchema(Schema.Array(Schema.String))

const structure: StateMachine.Structure<ChatState> = {
  snapshot: (state) => [linesCodec.encode(state.lines)],
  restore: () => {
    const bytes: Array<number> = []
    return {
      add: (chunk) => {
        bytes.push(...chunk)
      },
      // Restores into the current state, so that its open streams continue.
      finish: (current) => {
        current.lines = [...linesCodec.decode(Uint8Array.from(bytes))]
        for (const onReady of current.readers) onReady()
        return current
      }
    }
  }
}

/** `Say` appends a line. The stream `Lines` has all lines from a given position, including future ones. */
class Chat extends StateMachine.Service<Chat>()("test/Chat", {
  state: structure,
  initial: () => ({ lines: [], readers: new Set<() => void>() }),
  commands: {
    Say: {
      payload: { line: Schema.String },
      codecs: {
        payload: {
          encode: ({ line }) => new TextEncoder().encode(line),
          // This refuses some of what `encode` writes, on purpose.
          decode: (bytes) => {
            if (bytes.includes(0)) throw new Error("a line has no zero byte")
            return { line: new TextDecoder().decode(bytes) }
          }
        }
      },
      apply: (state, { line }) => {
        state.lines.push(line)
        for (const onReady of state.readers) onReady()
        return { state }
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (state) => state.lines.length } },
  streams: {
    Lines: {
      payload: { from: Schema.Natural },
      success: Schema.String,
      open: (state, { from }, onReady) => {
        let position = from
        state.readers.add(onReady)
        return {
          next: () => {
            if (position >= state.lines.length) return undefined
            const line = state.lines[position]
            position += 1
            return line
          },
          close: () => {
            state.readers.delete(onReady)
          }
        }
      }
    }
  }
}) {}

/** Reads `count` lines from the beginning of the stream, and then closes it. */
const firstLines = (chat: Chat["Service"], count: number) =>
  chat.Lines(() => ({ from: 0 })).pipe(Stream.take(count), Stream.runCollect)

describe("a stream", () => {
  it.effect("delivers the items from before it was opened, and those that follow", () =>
    Effect.gen(function* () {
      const chat = yield* Chat
      yield* chat.Say({ line: "a" })
      const reading = yield* Effect.forkChild(firstLines(chat, 2), { startImmediately: true })
      yield* chat.Say({ line: "b" })
      assert.deepStrictEqual(yield* Fiber.join(reading), ["a", "b"])
    }).pipe(Effect.provide(Chat.layerMemory))
  )

  it.effect("continues when its node installs a snapshot, and is closed when its reader is done", () =>
    Effect.gen(function* () {
      const config = { snapshotEveryEntries: 2, snapshotTrailingEntries: 0 }
      const cluster = yield* RaftTest.make(Chat, { config })
      const leader = yield* cluster.awaitLeader()
      const behind = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const reading = yield* Effect.forkChild(firstLines(cluster.at(Chat, behind), 4))
      yield* cluster.advance("200 millis")

      // The leader compacts its log while the reader's node is cut off.
      yield* cluster.isolate(behind)
      for (const line of "abcd") yield* cluster.at(Chat, leader).Say({ line })
      yield* cluster.advance("300 millis")

      yield* cluster.heal
      assert.deepStrictEqual(yield* cluster.drive(Fiber.join(reading)), ["a", "b", "c", "d"])
      assert.isTrue(cluster.trace().some((line) => line.includes("InstallSnapshot")))
      assert.strictEqual(cluster.stateOf(Chat, behind).readers.size, 0)
    })
  )

  it.effect("with an invalid payload fails with InvalidQuery", () =>
    Effect.gen(function* () {
      const lines = (yield* Chat).Lines(() => ({ from: -1 }))
      const error = yield* Effect.flip(Stream.runDrain(lines))
      assert.strictEqual(specificOf(error.reason)._tag, "InvalidQuery")
    }).pipe(Effect.provide(Chat.layerMemory))
  )

  it("cannot be defined for a state with a Schema", () => {
    const open = () => ({ next: () => undefined, close: () => undefined })
    const define = () =>
      StateMachine.Service<never>()("test/Plain", {
        state: Schema.Int,
        initial: 0,
        commands: {},
        streams: { Items: { success: Schema.Int, open } }
      })
    assert.throws(define, /streams need a Structure/)
  })
})

describe("a hand-written codec of a command", () => {
  it.effect("that cannot decode its own bytes keeps the command out of the log", () =>
    Effect.gen(function* () {
      // If the command entered the log, the nodes would stop when they apply it, which fails the test.
      const client = (yield* RaftTest.make(Chat)).client(Chat)
      const error = yield* Effect.flip(client.Say({ line: "a\0" }))
      assert.include(error.message, "no zero byte")
      assert.strictEqual(yield* client.Count(), 0)
    })
  )
})

// The methods of a machine encode their calls, and send the bytes to a node through a `Channel`.
describe("the channel of a node", () => {
  it.effect("carries commands, queries and streams, and refuses other bytes", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Chat, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const channel = cluster.channel(follower)

      const chat = Chat.internals.makeMethods(channel)
      yield* cluster.drive(chat.Say({ line: "a" }))
      assert.strictEqual(yield* cluster.drive(chat.Count()), 1)
      assert.deepStrictEqual(yield* cluster.drive(firstLines(chat, 1)), ["a"])

      const noise = Uint8Array.of(1, 2, 3, 4, 5)
      const commandError = yield* Effect.flip(channel.sendCommand(noise))
      assert.match(commandError.message, /no such command.*expected one of: Say/)
      const queryError = yield* Effect.flip(cluster.drive(channel.query(noise)))
      assert.match(queryError.message, /no such query/)
    })
  )

  it.effect("rejects a command whose fencing token is not the current term, even without a session", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Chat)
      const leader = yield* cluster.awaitLeader()
      const { term } = yield* cluster.node(leader).status
      // Neither of these two uses a session, as `cluster.client` would.
      for (const chat of [cluster.at(Chat, leader), cluster.remote(Chat, leader)]) {
        const { reason } = yield* Effect.flip(chat.Say({ line: "late" }, { token: term + 1 }))
        assert.strictEqual(reason._tag, "StaleToken")
      }
      assert.strictEqual(yield* cluster.client(Chat).Count(), 0)
    })
  )
})
