/**
 * The partition under random faults. The simulator can't wait for LevelDB's promises, so `Database` is
 * implemented here on the simulator's own disk.
 */
import { Linearizability, RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schedule, Stream } from "effect"
import { Database, type Row } from "./Database.ts"
import * as Log from "./Log.ts"
import * as Partition from "./Partition.ts"

const layerSimulated = Layer.effect(
  Database,
  RaftTest.Disk.useSync((disk) => ({
    get: (key) => Effect.orDie(Effect.map(disk.get(key), (value) => value && Partition.toText(value))),
    write: (rows) =>
      Effect.orDie(disk.write(rows.map(([key, value]) => [key, new TextEncoder().encode(value)]))),
    flush: Effect.orDie(disk.flush),
    // Writing `undefined` deletes a key.
    clear: Stream.runCollect(disk.scan()).pipe(
      Effect.flatMap((rows) => disk.write(rows.map(([key]) => [key, undefined]))),
      Effect.orDie
    ),
    pin: Effect.map(Effect.orDie(disk.snapshot), ({ scan }) =>
      Stream.map(Stream.orDie(scan()), ([key, value]): Row => [key, Partition.toText(value)])
    ),
    // The simulator never asks for the size.
    sizeBytes: Effect.succeed(0)
  }))
)

/** Every message gets the next offset, however often its producer has sent it. */
const workload: RaftTest.ServiceWorkload<number, "publish", number | null> = {
  // The model's state is the next offset.
  model: {
    initial: 0,
    // Every input is "publish", so all requests have the same key, and are checked together.
    key: String,
    step: (nextOffset, _input, answer) => {
      const isPossible = answer === Linearizability.Unknown || answer === nextOffset
      return isPossible ? nextOffset + 1 : undefined
    }
  },
  next: () => "publish",
  // A clerk is one producer. It sends each message to the nodes in turn, until one of them answers.
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let sequence = 0
      let attempts = 0
      return () => {
        sequence += 1
        const message = { producer: `client ${client}`, sequence, body: "hello" }
        const send = Effect.suspend(() => {
          const address = addresses[attempts % addresses.length]!
          attempts += 1
          return connect(Log.Log, address).publish(message)
        })
        return Effect.retry(send, Schedule.spaced("100 millis"))
      }
    })
}

it.effect("each message gets exactly one offset, even if nodes crash while they apply it", () =>
  Effect.gen(function* () {
    const engine = Layer.provideMerge(Partition.layer, layerSimulated)
    const { counters } = yield* RaftTest.simulateOnDisk(engine, Log.layer, workload, { runs: 5, clients: 2 })
    assert.isAbove(counters.crashesInApply, 0)
  })
)
