/**
 * A small storage engine for the tests of the test kit's support for `OnDiskRaft`. It stores a text for each
 * key, and its only command appends to one. A test can switch on a bug, to check that the kit finds it. The
 * file also has a service on top of the engine, and a workload for simulations of that service.
 *
 * The engine keeps these rows on the simulated `RaftTest.Disk`:
 *
 * - `data/<key>` has the text of a key.
 * - `position` says how far the log has been applied. Raft passes it with each batch of commands.
 * - `installing` exists while an install replaces the data.
 *
 * An _export_ is the copy of the data that a leader sends to a follower, which then _installs_ it. It has one
 * line `data/<key>=<text>` for each key. It reads from a _pin_, a snapshot of the disk that later writes
 * don't change.
 */
import { OnDiskRaft, OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as Linearizability from "../../src/Linearizability.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import { bytes, text } from "./Notebook.ts"

/** The bugs that the engine can have. */
export type Mistake =
  | "none"
  /** `flush` does nothing, so a crash loses data that Raft takes to be durable. */
  | "does not flush"
  /** The data and the position are two writes, so a crash can come between them. */
  | "stores the position apart"
  /** An export reads the live disk, so it includes commands that were applied after it began. */
  | "does not pin its export"
  /** `apply` also writes a row `history/<command>` for each command, which an export omits. */
  | "leaves its history out of an export"
  /** A batch without commands does not advance the position. */
  | "skips empty batches"
  /** A command does not see the earlier commands of its batch. */
  | "hides a batch from itself"
  /** `isEmpty` is true even if there is data. */
  | "is always empty"
  /** All open exports read from the pin of the latest one. */
  | "shares one pin"
  /** An install does not delete the previous data. */
  | "keeps old keys in an install"
  /** An install assumes that no chunk of the export ends in the middle of a line. */
  | "expects whole lines"
  /** An install succeeds although the stream of the export has failed. */
  | "ignores a failed stream"
  /** The engine dies at its start if an install was left unfinished. */
  | "cannot open after a cut install"

/**
 * Reads the text of a key from this node's engine, without going through Raft. It is `null` if there is none.
 */
export class Texts extends Context.Service<Texts, (key: string) => Effect.Effect<string | null, unknown>>()(
  "test/Texts"
) {}

/** The command that appends `value` to the text of `key`. Neither may contain "=" or a line break. */
export const append = (key: string, value: string): Uint8Array => bytes(`${key}=${value}`)

/** The range of all rows that start with "data/". In ASCII, "0" is the character after "/". */
const dataRows = { gte: "data/", lt: "data0" }

/**
 * The engine of one node, as `OnDiskStateMachine` and `Texts`. The result of a command is the key's new text.
 */
export const layer = (mistake: Mistake = "none") =>
  Layer.effectContext(
    Effect.gen(function* () {
      const disk = yield* RaftTest.Disk
      const read = (key: string) => Effect.map(disk.get(key), (value) => value && text(value))
      if (mistake === "cannot open after a cut install" && (yield* read("installing")))
        return yield* Effect.die(new Error("the database is corrupt"))
      /** Only the bug "shares one pin" reads this. */
      let lastPin: RaftTest.DiskReader = disk

      const machine: OnDiskStateMachine["Service"] = {
        position: read("position"),
        isEmpty: Effect.map(
          Stream.runHead(disk.scan(dataRows)),
          (first) => mistake === "is always empty" || first._tag === "None"
        ),
        apply: Effect.fnUntraced(function* (commands, position) {
          if (mistake === "skips empty batches" && commands.length === 0) return []
          /** The new texts of the rows that this batch has changed so far. */
          const changed = new Map<string, string>()
          const results: Array<Uint8Array> = []
          for (const command of commands) {
            const [key, value] = `data/${text(command)}`.split("=") as [string, string]
            const pending = mistake === "hides a batch from itself" ? undefined : changed.get(key)
            const oldText = pending ?? (yield* read(key)) ?? ""
            const newText = oldText + value
            changed.set(key, newText)
            results.push(bytes(newText))
          }
          const rows = Array.from(changed, ([key, value]) => [key, bytes(value)] as const)
          // No command or query reads these rows.
          if (mistake === "leaves its history out of an export")
            rows.push(...commands.map((command) => [`history/${text(command)}`, command] as const))
          const positionRow = ["position", bytes(position)] as const
          if (mistake === "stores the position apart") {
            yield* disk.write(rows)
            yield* disk.write([positionRow])
          } else {
            yield* disk.write([...rows, positionRow])
          }
          return results
        }),
        flush: mistake === "does not flush" ? Effect.void : disk.flush,
        export: Effect.map(disk.snapshot, (pin) => {
          lastPin = pin
          /** Called when the stream starts, by which time a later export may have replaced `lastPin`. */
          const source = () => {
            if (mistake === "does not pin its export") return disk
            return mistake === "shares one pin" ? lastPin : pin
          }
          return Stream.map(
            Stream.suspend(() => source().scan(dataRows)),
            ([key, value]) => bytes(`${key}=${text(value)}\n`)
          )
        }),
        install: Effect.fnUntraced(function* (copy) {
          yield* disk.write([["installing", bytes("yes")]])

          // Delete the previous data. Writing `undefined` deletes a row.
          const oldRows =
            mistake === "keeps old keys in an install" ? [] : yield* Stream.runCollect(disk.scan(dataRows))
          yield* disk.write(oldRows.map(([key]) => [key, undefined]))

          // Write one row for each line of the export.
          const chunks = Stream.decodeText(mistake === "ignores a failed stream" ? Stream.ignore(copy) : copy)
          const lines =
            mistake === "expects whole lines"
              ? Stream.flatMap(chunks, (chunk) => Stream.fromIterable(chunk.trim().split("\n")))
              : Stream.splitLines(chunks)
          yield* Stream.runForEach(lines, (line) => {
            const [key, value = ""] = line.split("=")
            return disk.write([[key!, bytes(value)]])
          })

          yield* disk.write([["installing", undefined]])
        })
      }
      const texts = (key: string) => Effect.map(read(`data/${key}`), (value) => value ?? null)
      return Context.add(Context.make(OnDiskStateMachine, machine), Texts, texts)
    })
  )

type Input = Linearizability.KvInput

/** The service that clients call. An append returns the new text, and any other operation reads the key. */
export class Store extends Context.Service<
  Store,
  { readonly handle: (input: Input) => Effect.Effect<string | null, unknown> }
>()("test/TextStore") {}

/** Implements `Store` on one node. Appends go through the log, and reads are linearizable. */
export const service = Layer.effect(
  Store,
  Effect.gen(function* () {
    const raft = yield* OnDiskRaft
    const texts = yield* Texts
    return {
      handle: (input) =>
        input.op === "append"
          ? Effect.map(raft.propose(append(input.key, input.value)), text)
          : raft.read(texts(input.key))
    }
  })
)

/**
 * Clients that append unique values to twelve keys, and read in a quarter of their requests.
 *
 * A _clerk_ is the client-side code that carries out a request. It stays with one node until a call fails,
 * and then turns to the next. `Store` does not detect duplicates, so the clerk repeats a request only if the
 * error's `outcome` is "none", which means that the request has had no effect.
 */
export const workload: RaftTest.ServiceWorkload<Linearizability.KvState, Input, Linearizability.KvOutput> = {
  model: Linearizability.KvModel,
  next: ({ client, count, rng }) => {
    const key = `k${rng.below(12)}`
    return rng.happens(0.25) ? { op: "get", key } : { op: "append", key, value: `[${client}.${count}]` }
  },
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let nodeIndex = client
      const turnToNextNode = Effect.sync(() => {
        nodeIndex += 1
      })
      return (input) =>
        Effect.suspend(() => connect(Store, addresses[nodeIndex % addresses.length]!).handle(input)).pipe(
          Effect.timeout("1 second"),
          Effect.tapError(() => turnToNextNode),
          Effect.retry({
            while: (error) => (error as { readonly outcome?: string }).outcome === "none",
            schedule: Schedule.spaced(20),
            times: 20
          })
        )
    })
}
