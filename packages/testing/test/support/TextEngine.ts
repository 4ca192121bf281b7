/**
 * A storage engine on `RaftTest.Disk` that appends to texts, a service on top of it, and mistakes that a test
 * can switch on.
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

export type Mistake =
  | "none"
  | "does not flush"
  | "stores the position apart"
  | "does not pin its export"
  | "leaves its history out of an export"
  | "skips empty batches"
  | "hides a batch from itself"
  | "is always empty"
  | "shares one pin"
  | "keeps old keys in an install"
  | "expects whole lines"
  | "ignores a failed stream"
  | "cannot open after a cut install"

export class Texts extends Context.Service<Texts, (key: string) => Effect.Effect<string | null, unknown>>()(
  "test/Texts"
) {}

export const append = (key: string, value: string): Uint8Array => bytes(`${key}=${value}`)

const data = { gte: "data/", lt: "data0" }

/** The result of a command is the new text. */
export const layer = (mistake: Mistake = "none") =>
  Layer.effectContext(
    Effect.gen(function* () {
      const disk = yield* RaftTest.Disk
      const read = (key: string) => Effect.map(disk.get(key), (value) => value && text(value))
      if (mistake === "cannot open after a cut install" && (yield* read("installing")))
        return yield* Effect.die(new Error("the database is corrupt"))
      let lastPin: RaftTest.DiskReader = disk

      const machine: OnDiskStateMachine["Service"] = {
        position: read("position"),
        isEmpty: Effect.map(
          Stream.runHead(disk.scan(data)),
          (first) => mistake === "is always empty" || first._tag === "None"
        ),
        apply: Effect.fnUntraced(function* (commands, position) {
          if (mistake === "skips empty batches" && commands.length === 0) return []
          const changed = new Map<string, string>()
          const results: Array<Uint8Array> = []
          for (const command of commands) {
            const [key, value] = `data/${text(command)}`.split("=") as [string, string]
            const pending = mistake === "hides a batch from itself" ? undefined : changed.get(key)
            changed.set(key, (pending ?? (yield* read(key)) ?? "") + value)
            results.push(bytes(changed.get(key)!))
          }
          const rows = Array.from(changed, ([key, value]) => [key, bytes(value)] as const)
          // No command or query reads these rows.
          if (mistake === "leaves its history out of an export")
            rows.push(...commands.map((command) => [`history/${text(command)}`, command] as const))
          if (mistake === "stores the position apart") yield* disk.write(rows.splice(0))
          yield* disk.write([...rows, ["position", bytes(position)]])
          return results
        }),
        flush: mistake === "does not flush" ? Effect.void : disk.flush,
        export: Effect.map(disk.snapshot, (pin) => {
          lastPin = pin
          const source = () =>
            mistake === "does not pin its export" ? disk : mistake === "shares one pin" ? lastPin : pin
          return Stream.map(
            Stream.suspend(() => source().scan(data)),
            ([key, value]) => bytes(`${key}=${text(value)}\n`)
          )
        }),
        install: Effect.fnUntraced(function* (copy) {
          yield* disk.write([["installing", bytes("yes")]])
          const old =
            mistake === "keeps old keys in an install" ? [] : yield* Stream.runCollect(disk.scan(data))
          yield* disk.write(old.map(([key]) => [key, undefined]))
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

export class Store extends Context.Service<
  Store,
  { readonly handle: (input: Input) => Effect.Effect<string | null, unknown> }
>()("test/TextStore") {}

export const service = Layer.effect(
  Store,
  Effect.gen(function* () {
    const [raft, texts] = [yield* OnDiskRaft, yield* Texts]
    return {
      handle: (input) =>
        input.op === "append"
          ? Effect.map(raft.propose(append(input.key, input.value)), text)
          : raft.read(texts(input.key))
    }
  })
)

/** The store does not detect duplicates, so a clerk repeats only a request that has had no effect. */
export const workload: RaftTest.ServiceWorkload<Linearizability.KvState, Input, Linearizability.KvOutput> = {
  model: Linearizability.KvModel,
  next: ({ client, count, rng }) => {
    const key = `k${rng.below(12)}`
    return rng.happens(0.25) ? { op: "get", key } : { op: "append", key, value: `[${client}.${count}]` }
  },
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let at = client
      return (input) =>
        Effect.suspend(() => connect(Store, addresses[at % addresses.length]!).handle(input)).pipe(
          Effect.timeout("1 second"),
          Effect.tapError(() => Effect.sync(() => at++)),
          Effect.retry({
            while: (error) => (error as { readonly outcome?: string }).outcome === "none",
            schedule: Schedule.spaced(20),
            times: 20
          })
        )
    })
}
