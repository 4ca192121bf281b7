/**
 * Checks passwords and tokens on a node. What this node's state accepts is enough, because each call checks
 * the caller's epoch again. What it refuses is confirmed with the leader, because the node may be behind.
 */
import type { Caller } from "@effect-raft/core/Caller"
import type { MachineNode } from "@effect-raft/core/RaftNode"
import type { Consistency } from "@effect-raft/core/StateMachine"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import type { AuthApi, Credentials } from "./AuthApi.ts"
import type { KvError, ReadReason } from "../../KvError.ts"
import * as Arguments from "../Arguments.ts"
import * as Errors from "../Errors.ts"
import type { KvState } from "../machine/KvState.ts"
import { AuthError } from "./AuthError.ts"
import type { AuthState, User } from "./AuthState.ts"
import * as CallerId from "./CallerId.ts"
import { invalidCredentials } from "./Rules.ts"
import type * as SecretsModule from "./Secrets.ts"

type Check = (auth: AuthState) => Effect.Effect<User | undefined, KvError<ReadReason>>

/** Longer than etcd's five minutes, because only the node at which a token is used extends it. */
const tokenTtlMillis = 3_600_000
/** A token is extended at most this often, so that most calls only read `extended`. */
const extendMillis = 60_000
/** More tokens than a node can issue in an hour. Beyond it, the least recently extended one expires. */
const maxExtended = 100_000

const wrongPassword = "wrong user or password"

export const make = (
  node: Pick<MachineNode<KvState, never>, "read">,
  Secrets: typeof SecretsModule
): Pick<AuthApi, "authenticate" | "identify"> => {
  const read = (consistency: Consistency) =>
    Effect.mapError(
      node.read(({ store }) => store.auth, { consistency }),
      Errors.ofRead
    )

  const byPassword =
    (name: string, password: string | Redacted.Redacted, address = ""): Check =>
    ({ users }) => {
      const user = users.get(name)
      return Effect.map(
        Secrets.verify(textOf(password), user?.password ?? null, [address, name]),
        (isRight) => (isRight ? user : undefined)
      )
    }

  /**
   * The new expiry of tokens that were used at this node, earliest first. Clients of etcd rely on it, and log
   * in only once.
   */
  const extended = new Map<string, number>()
  const extend = (token: string, nowMillis: number): void => {
    extended.delete(token)
    extended.set(token, nowMillis + tokenTtlMillis)
    for (const [oldest, untilMillis] of extended) {
      if (untilMillis > nowMillis && extended.size <= maxExtended) break
      extended.delete(oldest)
    }
  }

  const byToken =
    (token: string): Check =>
    ({ data: { secret }, users }) =>
      Effect.map(Clock.currentTimeMillis, (nowMillis) => {
        const { expiresMillis, name } = Secrets.claimsOf(token)
        const user = users.get(name)
        if (secret === null || user === undefined || user.password === null) return undefined
        if (!Secrets.isSame(token, Secrets.tokenOf(secret, user, expiresMillis))) return undefined
        const leftMillis = (extended.get(token) ?? expiresMillis) - nowMillis
        if (leftMillis <= 0) return undefined
        if (leftMillis < tokenTtlMillis - extendMillis) extend(token, nowMillis)
        return user
      })

  /** `undefined` while authentication is disabled. */
  const userBy = Effect.fnUntraced(function* (check: Check, refusal: string) {
    const local = yield* read("stale")
    const known = local.isEnabled ? yield* check(local) : undefined
    if (known !== undefined) return known
    // Without a leader, the caller stays anonymous, which is enough for a stale read.
    const latest = yield* local.isEnabled
      ? read("linearizable")
      : Effect.orElseSucceed(read("linearizable"), () => local)
    if (!latest.isEnabled) return undefined
    const user = latest === local ? undefined : yield* check(latest)
    return user ?? (yield* Errors.denied(invalidCredentials(refusal)))
  })

  const identify = ({
    address,
    certificateName,
    role,
    token,
    user
  }: Credentials): Effect.Effect<Caller, KvError<ReadReason>> => {
    const owner: Caller = { kind: "client", id: certificateName ?? null, role }
    // Behind a proxy with the certificate of a node, a user must not become a node.
    const ownRole = role === "node" ? "operator" : role
    const found =
      token === undefined
        ? user && userBy(byPassword(user.name, user.password, address), wrongPassword)
        : userBy(byToken(token), "the token is invalid or has expired")
    return found === undefined
      ? Effect.succeed(owner)
      : Effect.map(found, (proved) =>
          proved === undefined ? owner : { kind: "client", id: CallerId.fromUser(proved), role: ownRole }
        )
  }

  const authenticate: AuthApi["authenticate"] = Effect.fnUntraced(function* (name, password, options) {
    const { address } = yield* Arguments.decode("authenticate", Arguments.authenticate, options)
    const auth = yield* read("linearizable")
    const { secret } = auth.data
    if (secret === null)
      return yield* new AuthError({ reason: "NotEnabled", message: "Authentication is not enabled" })
    const user = yield* byPassword(name, password, address)(auth)
    if (user === undefined) return yield* Errors.denied(invalidCredentials(wrongPassword))
    return Secrets.tokenOf(secret, user, Math.ceil((yield* Clock.currentTimeMillis) + tokenTtlMillis))
  })

  return { authenticate, identify }
}

export const textOf = (password: string | Redacted.Redacted): string =>
  typeof password === "string" ? password : Redacted.value(password)
