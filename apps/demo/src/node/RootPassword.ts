/** `serve --reset-root-password FILE`. Whoever can start a node owns its data anyway. */
import { Auth } from "@effect-raft/kv/Auth"
import * as KvError from "@effect-raft/kv/KvError"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"

/** Sets the password as soon as the cluster has a leader. The node serves meanwhile, because it may be needed for that. */
export const layer = (password: Redacted.Redacted) =>
  Auth.use(({ users }) => users.changePassword("root", password)).pipe(
    Effect.retry({
      while: (error) => error._tag === "KvError" && KvError.isTransient(error),
      schedule: Schedule.spaced("200 millis")
    }),
    Effect.matchEffect({
      onSuccess: () =>
        Effect.logWarning("The password of root is set. Remove --reset-root-password and its file"),
      onFailure: ({ message }) => Effect.logError(`The password of root is not set: ${message}`)
    }),
    Effect.annotateLogs({ fiber: "rootPassword" }),
    Effect.forkScoped,
    Layer.effectDiscard,
    Layer.provide(Auth.layer)
  )
