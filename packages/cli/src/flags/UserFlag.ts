/**
 * The flag `--user NAME[:PASSWORD]`, with which a subcommand logs in to a key-value store that has
 * authentication enabled, and the `Authorization` header that is made from it.
 *
 * If the flag has no password, the password is read from EFFECT_RAFT_PASSWORD when it is needed. If that
 * variable is not set either, the subcommand fails with a usage error.
 */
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
  /** `undefined` if only a name was given. Use {@link passwordOf}, which then reads the environment. */
  readonly password: Redacted.Redacted | undefined
}

/**
 * What a client logs in with: a user, or a complete `Authorization` header. A header is for acting on behalf
 * of somebody else. For example, when a web page asks `effect-raft up` to add a node, `up` passes the header
 * of that request on to the cluster.
 */
export type Credentials = User | { readonly authorization: string }

/** Splits `NAME[:PASSWORD]` at the first colon, so the password may contain further colons. */
const parseUser = (text: string): User => {
  const [name = "", ...passwordParts] = text.split(":")
  const password = passwordParts.length === 0 ? undefined : Redacted.make(passwordParts.join(":"))
  return { name, password }
}

/** Its value is `undefined` if neither the flag nor EFFECT_RAFT_USER is given. */
export const flag = Flag.String("user").pipe(
  Flag.withMetavar("NAME[:PASSWORD]"),
  Flag.withDescription(
    "The user, if authentication is enabled (docs/guides/store/etcd-api.md). Defaults to EFFECT_RAFT_USER, with the password in EFFECT_RAFT_PASSWORD"
  ),
  Flag.withFallbackConfig(Config.String("EFFECT_RAFT_USER")),
  Flag.map(parseUser),
  Flag.optional,
  Flag.map(Option.getOrUndefined<User>)
)

const passwordFromEnvironment = Effect.mapError(Config.Redacted("EFFECT_RAFT_PASSWORD"), () =>
  misuse("--user has no password: use NAME:PASSWORD, or set EFFECT_RAFT_PASSWORD")
)

/** The password that was given with the user's name, or else EFFECT_RAFT_PASSWORD. */
export const passwordOf = ({ password }: User): Effect.Effect<Redacted.Redacted, CommandFailed> =>
  password === undefined ? passwordFromEnvironment : Effect.succeed(password)

/**
 * The value of the `Authorization` header, which for a user is HTTP Basic authentication. The client of the
 * native protocol (see `Store`) logs in with the same value.
 */
export const toAuthorization = (
  credentials: Credentials
): Effect.Effect<Redacted.Redacted, CommandFailed> => {
  if ("authorization" in credentials) return Effect.succeed(Redacted.make(credentials.authorization))
  return Effect.map(passwordOf(credentials), (password) => {
    const encoded = Buffer.from(`${credentials.name}:${Redacted.value(password)}`).toString("base64")
    return Redacted.make(`Basic ${encoded}`)
  })
}

/** Wraps the HTTP client so that it sends the credentials, if there are any, with every request. */
export const layer = (
  credentials: Credentials | undefined
): Layer.Layer<HttpClient.HttpClient, CommandFailed, HttpClient.HttpClient> =>
  Layer.effect(
    HttpClient.HttpClient,
    Effect.gen(function* () {
      const client = yield* HttpClient.HttpClient
      if (credentials === undefined) return client
      const authorization = Redacted.value(yield* toAuthorization(credentials))
      return HttpClient.mapRequest(client, HttpClientRequest.setHeader("authorization", authorization))
    })
  )
