/** What a machine with a mutable structure can define: streams, its own codecs and its own digest. */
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

interface Lines {
  all: Array<string>
  readonly readers: Set<() => void>
}

const all = BinaryCodec.fromSchema(Schema.Array(Schema.String))

const structure: StateMachine.Structure<Lines> = {
  snapshot: (state) => [all.encode(state.all)],
  restore: () => {
    const chunks: Array<number> = []
    return {
      add: (chunk) => void chunks.push(...chunk),
      finish: (current) => {
        current.all = [...all.decode(Uint8Array.from(chunks))]
        for (const onReady of current.readers) onReady()
        return current
      }
    }
  }
}

class Chat extends StateMachine.Service<Chat>()("test/Chat", {
  state: structure,
  initial: () => ({ all: [], readers: new Set<() => void>() }),
  commands: {
    Say: {
      payload: { line: Schema.String },
      codecs: {
        payload: {
          encode: ({ line }) => new TextEncoder().encode(line),
          decode: (bytes) => {
            if (bytes.includes(0)) throw new Error("a line has no zero byte")
            return { line: new TextDecoder().decode(bytes) }
          }
        }
      },
      apply: (state, { line }) => {
        state.all.push(line)
        for (const onReady of state.readers) onReady()
        return { state }
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (state) => state.all.length } },
  streams: {
    Lines: {
      payload: { from: Schema.Natural },
      success: Schema.String,
      open: (state, { from }, onReady) => {
        let next = from
        state.readers.add(onReady)
        return {
          next: () => (next < state.all.length ? state.all[next++] : undefined),
          close: () => void state.readers.delete(onReady)
        }
      }
    }
  }
}) {}

const firstLines = (chat: Chat["Service"], count: number) =>
  chat.Lines(() => ({ from: 0 })).pipe(Stream.take(count), Stream.runCollect)

describe("a stream", () => {
  it.effect("has the items before and after it began, in memory", () =>
    Effect.gen(function* () {
      const chat = yield* Chat
      yield* chat.Say({ line: "a" })
      const reading = yield* Effect.forkChild(firstLines(chat, 2), { startImmediately: true })
      yield* chat.Say({ line: "b" })
      assert.deepStrictEqual(yield* Fiber.join(reading), ["a", "b"])
    }).pipe(Effect.provide(Chat.layerMemory))
  )

  it.effect("continues when its node installs a snapshot, and closes its cursor at the end", () =>
    Effect.gen(function* () {
      const config = { snapshotEveryEntries: 2, snapshotTrailingEntries: 0 }
      const cluster = yield* RaftTest.make(Chat, { config })
      const leader = yield* cluster.awaitLeader()
      const behind = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const reading = yield* Effect.forkChild(firstLines(cluster.at(Chat, behind), 4))
      yield* cluster.advance("200 millis")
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
      assert.strictEqual(specificOf((yield* Effect.flip(Stream.runDrain(lines))).reason)._tag, "InvalidQuery")
    }).pipe(Effect.provide(Chat.layerMemory))
  )

  it("is refused for a state with a Schema", () => {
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

describe("a codec of a command", () => {
  it.effect("that cannot decode its own bytes keeps the command out of the log", () =>
    Effect.gen(function* () {
      const client = (yield* RaftTest.make(Chat)).client(Chat)
      assert.include((yield* Effect.flip(client.Say({ line: "a\0" }))).message, "no zero byte")
      assert.strictEqual(yield* client.Count(), 0)
    })
  )
})

describe("the channel of a node", () => {
  it.effect("carries commands, queries and streams, and refuses other bytes", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Chat, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      const channel = cluster.channel(cluster.nodeIds.find((nodeId) => nodeId !== leader)!)
      const chat = Chat.internals.makeMethods(channel)
      yield* cluster.drive(chat.Say({ line: "a" }))
      assert.strictEqual(yield* cluster.drive(chat.Count()), 1)
      assert.deepStrictEqual(yield* cluster.drive(firstLines(chat, 1)), ["a"])
      const noise = Uint8Array.of(1, 2, 3, 4, 5)
      assert.match(
        (yield* Effect.flip(channel.sendCommand(noise))).message,
        /no such command.*expected one of: Say/
      )
      assert.match((yield* Effect.flip(cluster.drive(channel.query(noise)))).message, /no such query/)
    })
  )

  it.effect("rejects a command whose fencing token is stale, also without exactlyOnce", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Chat)
      const leader = yield* cluster.awaitLeader()
      const { term } = yield* cluster.node(leader).status
      for (const chat of [cluster.at(Chat, leader), cluster.remote(Chat, leader)]) {
        const { reason } = yield* Effect.flip(chat.Say({ line: "late" }, { token: term + 1 }))
        assert.strictEqual(reason._tag, "StaleToken")
      }
      assert.strictEqual(yield* cluster.client(Chat).Count(), 0)
    })
  )
})
