/** A key-value service on Raft, as in MIT's 6.824 labs. Each node runs one server. */
import { Raft } from "@effect-raft/core/Raft"
import type { RaftError } from "@effect-raft/core/RaftError"
import { Context, Deferred, Effect, Layer, Queue, Schema, Stream, SubscriptionRef } from "effect"

/** A client numbers its writes, and sends the next one only when it is done with the previous one. */
export const Write = Schema.Struct({
  op: Schema.Literals(["put", "append"]),
  key: Schema.String,
  value: Schema.String,
  clientId: Schema.String,
  sequence: Schema.Int.check(Schema.isGreaterThan(0))
})
export type Write = typeof Write.Type

/**
 * This server could not complete the request. A write may still take effect. Retry with the same sequence
 * number.
 */
export class TryAgain extends Schema.TaggedError<TryAgain>()("TryAgain", { message: Schema.String }) {
  readonly isRetryable = true
}

export interface Server {
  readonly get: (key: string) => Effect.Effect<string | null, RaftError | TryAgain>
  readonly write: (write: Write) => Effect.Effect<void, RaftError | TryAgain>
}

export class KvServer extends Context.Service<
  KvServer,
  Server & {
    /** A consistent view of all keys and values, for dumps. */
    readonly entries: Effect.Effect<ReadonlyArray<[string, string]>, RaftError | TryAgain>
    /** Fails when the server stops permanently, with the node's error or with a defect of our own. */
    readonly failure: Effect.Effect<never, RaftError>
  }
>()("example/KvServer") {}

const State = Schema.Struct({
  values: Schema.ReadonlyMap(Schema.String, Schema.String),
  lastSequences: Schema.ReadonlyMap(Schema.String, Schema.Int)
})

/** Raft replicates bytes. Ours are JSON. */
const jsonCodec = <A>(schema: Schema.Codec<A, unknown>) => {
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  return {
    encode: (value: A) => new TextEncoder().encode(Schema.encodeSync(json)(value)),
    decode: (bytes: Uint8Array) => Schema.decodeSync(json)(new TextDecoder().decode(bytes))
  }
}
const writeCodec = jsonCodec(Write)
const stateCodec = jsonCodec(State)

const make = Effect.fnUntraced(function* (snapshotEveryEntries: number) {
  const raft = yield* Raft

  let values = new Map<string, string>()
  /** The sequence number of each client's last applied write. */
  let lastSequences = new Map<string, number>()
  /** The log index up to which the two maps are up to date. */
  const lastApplied = yield* SubscriptionRef.make(0)
  /** The log index of the last snapshot that this server took or received. */
  let snapshotIndex = 0

  const isApplied = ({ clientId, sequence }: Write) => sequence <= (lastSequences.get(clientId) ?? 0)

  const applyWrite = (write: Write) => {
    if (isApplied(write)) return
    const before = write.op === "append" ? (values.get(write.key) ?? "") : ""
    values.set(write.key, before + write.value)
    lastSequences.set(write.clientId, write.sequence)
  }

  const applyNext = Effect.gen(function* () {
    const message = yield* Queue.take(raft.applyCh)
    if (message._tag === "Command") applyWrite(writeCodec.decode(message.command))
    if (message._tag === "Snapshot") {
      const state = stateCodec.decode(message.snapshot)
      values = new Map(state.values)
      lastSequences = new Map(state.lastSequences)
      snapshotIndex = message.index
    }
    yield* SubscriptionRef.set(lastApplied, message.index)

    if (message.index - snapshotIndex >= snapshotEveryEntries) {
      yield* raft.snapshot(message.index, stateCodec.encode({ values, lastSequences }))
      snapshotIndex = message.index
    }
  })

  // A forked fiber fails silently, so we record why the loop ended.
  const stopped = yield* Deferred.make<never, RaftError>()
  yield* Effect.forever(applyNext).pipe(
    Effect.catchCause((cause) => Deferred.failCause(stopped, cause)),
    Effect.forkScoped
  )
  const failure = Deferred.await(stopped)

  /** A node that is cut off applies nothing, so the wait needs a timeout. */
  const awaitApplied = (index: number) =>
    SubscriptionRef.changes(lastApplied).pipe(
      Stream.takeUntil((applied) => applied >= index),
      Stream.runDrain,
      Effect.raceFirst(failure),
      Effect.timeoutOrElse({
        duration: "1 second",
        orElse: () => new TryAgain({ message: `Index ${index} was not applied in time` })
      })
    )

  const write = Effect.fnUntraced(function* (write: Write) {
    const { index } = yield* raft.start(writeCodec.encode(write))
    yield* awaitApplied(index)
    if (!isApplied(write)) return yield* new TryAgain({ message: "A new leader has replaced the write" })
  })

  const get = Effect.fnUntraced(function* (key: string) {
    const readIndex = yield* raft.readIndex
    yield* awaitApplied(readIndex)
    return values.get(key) ?? null
  })

  const entries = raft.readIndex.pipe(
    Effect.flatMap(awaitApplied),
    Effect.map(() => Array.from(values))
  )

  return { get, write, entries, failure }
})

/** One node's server. It needs `Raft`. */
export const layer = (options: { readonly snapshotEveryEntries: number }) =>
  Layer.effect(KvServer, make(options.snapshotEveryEntries))
