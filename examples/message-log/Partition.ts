/**
 * The state machine of one partition. Its database has these keys:
 *
 * - `message/OFFSET`: the body of a message. Offsets count from 0.
 * - `next`: the offset that the next message will get.
 * - `producer/NAME`: that producer's `LastMessage`, as JSON, to recognize duplicates.
 * - `position`: a string from Raft, which says how much of its log has been applied.
 */
import { OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import { Effect, Layer, Option, Schema, Stream } from "effect"
import { Database, type Row } from "./Database.ts"

/**
 * A producer numbers its messages from 1, and sends one at a time. It repeats the number when it sends a
 * message again.
 */
export const Message = Schema.Struct({ producer: Schema.String, sequence: Schema.Int, body: Schema.String })
export type Message = typeof Message.Type

type LastMessage = { readonly sequence: number; readonly offset: number | null }
const noMessageYet: LastMessage = { sequence: 0, offset: null }

export const toBytes = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))
export const toText = (bytes: Uint8Array) => new TextDecoder().decode(bytes)
const decodeMessage = Schema.decodeOption(Schema.fromJsonString(Message))

/**
 * The key of a message. LevelDB sorts keys as text, so the offset is padded to keep the messages in order.
 */
export const keyOf = (offset: number) => `message/${String(offset).padStart(15, "0")}`

/**
 * An export has a line of JSON for each row, and then this line. If it is missing, the export was cut off.
 */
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
        const last = stored === undefined ? noMessageYet : (JSON.parse(stored) as LastMessage)
        if (sequence < last.sequence) return null
        // A duplicate gets the same answer as the original.
        if (sequence === last.sequence) return last.offset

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
      const allLines = Stream.splitLines(Stream.decodeText(bytes))
      yield* Stream.runForEachArray(allLines, (lines) => {
        isComplete = lines.at(-1) === lastLine
        const rows = lines.filter((line) => line !== lastLine).map((line) => JSON.parse(line) as Row)
        return db.write(rows)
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
