/**
 * Logs in _native clients_, which speak effect-raft's own protocol instead of HTTP. Such a client sends its
 * credentials once, in the handshake of its connection. They have the form of an HTTP `Authorization` header,
 * so the HTTP API (`http/Authentication.ts`) uses the same parser.
 */
import type { Caller } from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import type { AuthApi, Credentials } from "./AuthApi.ts"
import * as CallerId from "./CallerId.ts"

/**
 * Parses the value of an `Authorization` header, which is one of:
 *
 * - `Basic`, followed by `NAME:PASSWORD` in base64. The password may contain further colons.
 * - A token, with or without `Bearer` in front.
 *
 * Parsing never fails. Any other text counts as a token, and is refused when the token is checked.
 */
export const parseAuthorization = (authorization: string): Credentials => {
  const [, scheme = "", value = ""] = /^(?:(basic|bearer) +)?(.*)$/is.exec(authorization) ?? []
  if (scheme.toLowerCase() !== "basic") return { token: value }
  const [name = "", ...passwordParts] = Buffer.from(value, "base64").toString().split(":")
  return { user: { name, password: passwordParts.join(":") } }
}

/**
 * Lets native clients log in at this node.
 *
 * A client with wrong credentials is connected too, with the id `CallerId.rejected`, so that its calls fail
 * at once with `AccessDenied`. If the login failed instead, the client would reconnect, and try the same
 * credentials on every node. The login does fail if they cannot be checked at the moment.
 */
export const accept = Effect.fnUntraced(function* ({ identify }: Pick<AuthApi, "identify">) {
  const raft = yield* RaftNode
  // `owner` is the caller that the client's certificate identifies.
  raft.authenticateWith(({ address, authorization, owner }) =>
    identify({ ...parseAuthorization(authorization), address, role: owner.role }).pipe(
      // The id is `null` if the credentials were ignored, because authentication is disabled.
      Effect.map((caller) => (caller.id === null ? owner : caller)),
      Effect.catchReason("KvError", "Denied", () =>
        Effect.succeed<Caller>({ kind: "client", id: CallerId.rejected, role: owner.role })
      )
    )
  )
})
