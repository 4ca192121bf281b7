/**
 * Identifies clients by the value of an `Authorization` header, which HTTP requests and native handshakes
 * both carry.
 */
import type { Caller } from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import type { AuthApi, Credentials } from "./AuthApi.ts"
import * as CallerId from "./CallerId.ts"

/** Parses `Basic` with a password, or a token, with or without `Bearer`. */
export const parseAuthorization = (authorization: string): Credentials => {
  const [, scheme = "", value = ""] = /^(?:(basic|bearer) +)?(.*)$/is.exec(authorization) ?? []
  if (scheme.toLowerCase() !== "basic") return { token: value }
  const [name = "", ...password] = Buffer.from(value, "base64").toString().split(":")
  return { user: { name, password: password.join(":") } }
}

/**
 * Lets native clients log in at this node. A client with wrong credentials is connected too, so that its
 * calls fail at once with `AccessDenied`, and it does not try them on every node.
 */
export const accept = Effect.fnUntraced(function* ({ identify }: Pick<AuthApi, "identify">) {
  const raft = yield* RaftNode
  raft.authenticateWith(({ address, authorization, owner }) =>
    identify({ ...parseAuthorization(authorization), address, role: owner.role }).pipe(
      Effect.map((caller) => (caller.id === null ? owner : caller)),
      Effect.catchReason("KvError", "Denied", () =>
        Effect.succeed<Caller>({ kind: "client", id: CallerId.rejected, role: owner.role })
      )
    )
  )
})
