/** What a node offers for one partition. Both methods work on any node. */
import { OnDiskRaft } from "@effect-raft/core/OnDiskRaft"
import { Context, Effect, Layer } from "effect"
import { Database } from "./Database.ts"
import { keyOf, type Message, toBytes, toText } from "./Partition.ts"

const make = Effect.gen(function* () {
  const raft = yield* OnDiskRaft
  const db = yield* Database

  /**
   * Returns the message's offset, or `null` if its producer has already published a later message. After any
   * error it is safe to send the same message again.
   */
  const publish = (message: Message) =>
    Effect.map(raft.propose(toBytes(message)), (result) => JSON.parse(toText(result)) as number | null)

  /** Up to 100 messages from this offset on. */
  const consume = (from: number) =>
    raft.read(
      Effect.gen(function* () {
        const nextOffset = Number((yield* db.get("next")) ?? 0)
        const end = Math.min(nextOffset, from + 100)
        const bodies: Array<string> = []
        for (let offset = from; offset < end; offset++) {
          const body = yield* db.get(keyOf(offset))
          bodies.push(body!)
        }
        return bodies
      })
    )

  return { publish, consume }
})

export class Log extends Context.Service<Log, Effect.Success<typeof make>>()("message-log/Log") {}

export const layer = Layer.effect(Log, make)
