/** `--user NAME[:PASSWORD]`, for a store with authentication. */
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Flag from "effect/cli/Flag"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import { type CommandFailed, misuse } from "../ExitCode.ts"

export interface User {
  readonly name: string
  /** `undefined`: it is in the environment. */
  readonly password: Redacted.Redacted | undefined
}

/** A user, or the header `Authorization` of a request on whose behalf this process acts. */
export type Credentials = User | { readonly authorization: string }

const parse = (text: string): User => {
  const [name = "", ...rest] = text.split(":")
  return { name, password: rest.length === 0 ? undefined : Redacted.make(rest.join(":")) }
}

export const flag = Flag.String("user").pipe(
  Flag.withMetavar("NAME[:PASSWORD]"),
  Flag.withDescription(
    "The user, if authentication is enabled (docs/guides/store/etcd-api.md). Defaults to EFFECT_RAFT_USER, with the password in EFFECT_RAFT_PASSWORD"
  ),
  Flag.withFallbackConfig(Config.String("EFFECT_RAFT_USER")),
  Flag.map(parse),
  Flag.optional,
  Flag.map(Option.getOrUndefined<User>)
)

const fromEnvironment = Effect.mapError(Config.Redacted("EFFECT_RAFT_PASSWORD"), () =>
  misuse("--user has no password: use NAME:PASSWORD, or set EFFECT_RAFT_PASSWORD")
)

export const passwordOf = ({ password }: User): Effect.Effect<Redacted.Redacted, CommandFailed> =>
  password === undefined ? fromEnvironment : Effect.succeed(password)

/** The value of the header `Authorization`, with which the native client logs in too. */
export const toAuthorization = (user: Credentials): Effect.Effect<Redacted.Redacted, CommandFailed> =>
  "authorization" in user
    ? Effect.succeed(Redacted.make(user.authorization))
    : Effect.map(passwordOf(user), (password) =>
        Redacted.make(`Basic ${Buffer.from(`${user.name}:${Redacted.value(password)}`).toString("base64")}`)
      )

/** Lets an HTTP client send the credentials. */
export const layer = (
  user: Credentials | undefined
): Layer.Layer<HttpClient.HttpClient, CommandFailed, HttpClient.HttpClient> =>
  Layer.effect(
    HttpClient.HttpClient,
    Effect.gen(function* () {
      const client = yield* HttpClient.HttpClient
      if (user === undefined) return client
      const authorization = Redacted.value(yield* toAuthorization(user))
      return HttpClient.mapRequest(client, HttpClientRequest.setHeader("authorization", authorization))
    })
  )
