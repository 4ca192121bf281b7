/** What the client of a call may do. Every service reaches the store through it. */
import { type Bounds, Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import type { KvState } from "@effect-raft/kv/KvMachine"
import * as Effect from "effect/Effect"
import type { EtcdError } from "../protocol/EtcdError.ts"
import type { Call } from "../server/Handlers.ts"
import { ofKv } from "./Backend.ts"

export interface Access {
  /** Runs `use` with the store as this client may use it. */
  readonly withKv: <A>(
    call: Call,
    use: (kv: Kv["Service"]) => Effect.Effect<A, KvError | EtcdError>
  ) => Effect.Effect<A, EtcdError>
  /** For calls that show the cluster, but no keys. */
  readonly requireUser: (call: Call) => Effect.Effect<void, EtcdError>
  /** For calls that change the cluster. */
  readonly requireRoot: (call: Call) => Effect.Effect<void, EtcdError>
  /** For watches, which ask before each response: why the client may not read a range in this state. */
  readonly readCheck: (
    call: Call
  ) => Effect.Effect<(state: KvState, range: Bounds) => EtcdError | undefined, EtcdError>
}

export const make: Effect.Effect<Access, never, Kv> = Effect.gen(function* () {
  const kv = yield* Kv
  return {
    withKv: (_call, use) =>
      Effect.mapError(use(kv), (error) => (error._tag === "KvError" ? ofKv(error) : error)),
    requireUser: () => Effect.void,
    requireRoot: () => Effect.void,
    readCheck: () => Effect.succeed(() => undefined)
  }
})
