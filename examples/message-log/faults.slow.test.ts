/**
 * The partition under random faults. The simulator can't wait for LevelDB's promises, so its own disk takes
 * that place.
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
    clear: Stream.runCollect(disk.scan()).pipe(
      Effect.flatMap((rows) => disk.write(rows.map(([key]) => [key, undefined]))),
      Effect.orDie
    ),
    pin: Effect.map(Effect.orDie(disk.snapshot), ({ scan }) =>
      Stream.map(Stream.orDie(scan()), ([key, value]): Row => [key, Partition.toText(value)])
    ),
    sizeBytes: Effect.succeed(0)
  }))
)

/** Every message gets the next offset, however often its producer has sent it. */
const workload: RaftTest.ServiceWorkload<number, "publish", number | null> = {
  model: {
    initial: 0,
    key: String,
    step: (next, _, offset) => (offset === Linearizability.Unknown || offset === next ? next + 1 : undefined)
  },
  next: () => "publish",
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let [sequence, attempts] = [0, 0]
      return () => {
        const message = { producer: `client ${client}`, sequence: ++sequence, body: "hello" }
        const send = Effect.suspend(() =>
          connect(Log.Log, addresses[attempts++ % addresses.length]!).publish(message)
        )
        return Effect.retry(send, Schedule.spaced("100 millis"))
      }
    })
}

it.effect("each message is stored exactly once, whatever crashes", () =>
  Effect.gen(function* () {
    const engine = Layer.provideMerge(Partition.layer, layerSimulated)
    const { counters } = yield* RaftTest.simulateOnDisk(engine, Log.layer, workload, { runs: 5, clients: 2 })
    assert.isAbove(counters.crashesInApply, 0)
  })
)
