/** The state machine of one partition: its messages, and the last one of each producer. */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { Effect, Layer, Option, Schema, Stream } from "effect"
import { Database, type Row } from "./Database.ts"

/**
 * A producer numbers its messages from 1, and sends one at a time. It repeats the number when it sends a
 * message again.
 */
export const Message = Schema.Struct({ producer: Schema.String, sequence: Schema.Int, body: Schema.String })
export type Message = typeof Message.Type

/** What the database has about a producer's last message. */
type Last = { readonly sequence: number; readonly offset: number | null }

export const toBytes = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))
export const toText = (bytes: Uint8Array) => new TextDecoder().decode(bytes)
const decodeMessage = Schema.decodeOption(Schema.fromJsonString(Message))

/** With zeros in front, so that LevelDB keeps the messages in their order. */
export const keyOf = (offset: number) => `message/${String(offset).padStart(15, "0")}`

/** A copy that lacks this line was cut off. */
const lastLine = "end"

export const layer = Layer.effect(
  OnDiskStateMachine,
  Database.useSync((db) => {
    /**
     * The result of a command is the offset of its message, or `null` if it is invalid or older than its
     * producer's last one.
     */
    const apply = Effect.fnUntraced(function* (commands: ReadonlyArray<Uint8Array>, position: string) {
      // Each command must see the writes of those before it, although they are not in the database yet.
      const writes = new Map([["position", position]])
      const get = (key: string) => (writes.has(key) ? Effect.succeed(writes.get(key)) : db.get(key))

      const append = Effect.fnUntraced(function* ({ body, producer, sequence }: Message) {
        const stored = yield* get(`producer/${producer}`)
        const last = JSON.parse(stored ?? '{"sequence":0,"offset":null}') as Last
        if (sequence <= last.sequence) return sequence === last.sequence ? last.offset : null
        const offset = Number((yield* get("next")) ?? 0)
        writes.set(keyOf(offset), body)
        writes.set(`producer/${producer}`, JSON.stringify({ sequence, offset }))
        writes.set("next", String(offset + 1))
        return offset
      })

      const offsets = yield* Effect.forEach(commands, (command) =>
        Option.match(decodeMessage(toText(command)), { onSome: append, onNone: () => Effect.succeed(null) })
      )
      yield* db.write(Array.from(writes))
      return offsets.map(toBytes)
    })

    const toLines = (rows: Stream.Stream<Row>) =>
      rows.pipe(
        Stream.filter(([key]) => key !== "position"),
        Stream.map((row) => `${JSON.stringify(row)}\n`),
        Stream.concat(Stream.make(`${lastLine}\n`)),
        Stream.encodeText
      )

    const install = Effect.fnUntraced(function* <E>(bytes: Stream.Stream<Uint8Array, E>) {
      yield* db.clear
      let isComplete = false
      yield* Stream.runForEachArray(Stream.splitLines(Stream.decodeText(bytes)), (lines) => {
        isComplete = lines.at(-1) === lastLine
        return db.write(lines.filter((line) => line !== lastLine).map((line) => JSON.parse(line) as Row))
      })
      if (!isComplete) return yield* Effect.fail("the copy is cut off")
    })

    return OnDiskStateMachine.of({
      position: db.get("position"),
      isEmpty: Effect.map(db.get("next"), (next) => next === undefined),
      apply,
      flush: db.flush,
      export: Effect.map(db.pin, toLines),
      install,
      sizeBytes: db.sizeBytes
    })
  })
)
