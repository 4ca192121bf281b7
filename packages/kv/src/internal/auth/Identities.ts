/**
 * Checks passwords and tokens on a node: `identify` finds out who a client is, and `authenticate` issues a
 * token for a password. Wrong credentials fail with `Denied`.
 *
 * `identify` accepts credentials on the basis of this node's own state, although that may be stale. This is
 * safe because the caller's id includes the _epoch_ of the password, a number that changes whenever the
 * password is set, and each call checks it again (see `CallerId.ts`). Before it refuses credentials, it
 * repeats the check on a linearizable state, because the node may not yet have applied the change that makes
 * them valid.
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

/** Returns the user to whom some credentials belong in this state, or `undefined` if they are wrong. */
type CredentialCheck = (auth: AuthState) => Effect.Effect<User | undefined, KvError<ReadReason>>

/**
 * How long a token is valid after it was issued or extended. This is longer than etcd's five minutes, because
 * using a token extends it only at the node where it is used.
 */
const tokenTtlMillis = 3_600_000
/** A token is extended at most this often, so that most calls do not have to update the map of extensions. */
const extensionIntervalMillis = 60_000
/**
 * The most extensions that a node remembers, which is more than the tokens that it can issue in an hour.
 * Beyond that, the least recently extended token falls back to its original expiry.
 */
const maxExtendedTokens = 100_000

const wrongPassword = "wrong user or password"

/** `Secrets` is a parameter because that module needs Node.js, and is loaded on demand. */
export const make = (
  node: Pick<MachineNode<KvState, never>, "read">,
  Secrets: typeof SecretsModule
): Pick<AuthApi, "authenticate" | "identify"> => {
  const checkPassword = makePasswordCheck(Secrets)
  const checkAndExtendToken = makeTokenCheck(Secrets)

  const readAuth = (consistency: Consistency) =>
    Effect.mapError(
      node.read(({ store }) => store.auth, { consistency }),
      Errors.ofRead
    )

  /**
   * Returns the user that `check` finds, or `undefined` if authentication is disabled. If the credentials are
   * wrong, it fails with `refusalDetail` as the explanation.
   */
  const findUser = Effect.fnUntraced(function* (check: CredentialCheck, refusalDetail: string) {
    const local = yield* readAuth("stale")
    const localUser = local.isEnabled ? yield* check(local) : undefined
    if (localUser !== undefined) return localUser

    // The node may be behind, so consult the latest state. If authentication is disabled here and that read
    // fails, for example because there is no leader, ignore the credentials instead of failing. The client
    // can then still make stale reads.
    const latest = yield* local.isEnabled
      ? readAuth("linearizable")
      : Effect.orElseSucceed(readAuth("linearizable"), () => local)
    if (!latest.isEnabled) return undefined
    // An `AuthState` is immutable, so if it is the same object, a second slow check would fail like the
    // first.
    const user = latest === local ? undefined : yield* check(latest)
    if (user === undefined) return yield* Errors.denied(invalidCredentials(refusalDetail))
    return user
  })

  const identify = ({
    address,
    certificateName,
    role,
    token,
    user
  }: Credentials): Effect.Effect<Caller, KvError<ReadReason>> => {
    // Who the client is without a login. It is anonymous if it has no certificate either.
    const certificateOwner: Caller = { kind: "client", id: certificateName ?? null, role }
    let login: ReturnType<typeof findUser>
    if (token !== undefined)
      login = findUser(checkAndExtendToken(token), "the token is invalid or has expired")
    else if (user !== undefined)
      login = findUser(checkPassword(user.name, user.password, address), wrongPassword)
    else return Effect.succeed(certificateOwner)

    // The role `node` skips all permission checks. A user who logs in through a proxy that has a node's
    // certificate must not inherit that.
    const roleAfterLogin = role === "node" ? "operator" : role
    return Effect.map(login, (loggedIn) =>
      loggedIn === undefined
        ? certificateOwner
        : { kind: "client", id: CallerId.fromUser(loggedIn), role: roleAfterLogin }
    )
  }

  const authenticate: AuthApi["authenticate"] = Effect.fnUntraced(function* (name, password, options) {
    const { address } = yield* Arguments.decode("authenticate", Arguments.authenticate, options)
    const auth = yield* readAuth("linearizable")
    const { secret } = auth.data
    if (secret === null)
      return yield* new AuthError({ reason: "NotEnabled", message: "Authentication is not enabled" })
    const user = yield* checkPassword(name, password, address)(auth)
    if (user === undefined) return yield* Errors.denied(invalidCredentials(wrongPassword))
    const nowMillis = yield* Clock.currentTimeMillis
    return Secrets.tokenOf(secret, user, Math.ceil(nowMillis + tokenTtlMillis))
  })

  return { authenticate, identify }
}

const makePasswordCheck =
  (Secrets: typeof SecretsModule) =>
  (name: string, password: string | Redacted.Redacted, address = ""): CredentialCheck =>
  ({ users }) => {
    const user = users.get(name)
    // Hash the password even if the user does not exist, so that the time taken does not reveal which users
    // do.
    return Effect.map(Secrets.verify(textOf(password), user?.password ?? null, [address, name]), (isRight) =>
      isRight ? user : undefined
    )
  }

/** Makes a node's check of tokens. Besides checking, it extends a valid token at this node. */
const makeTokenCheck = (Secrets: typeof SecretsModule): ((token: string) => CredentialCheck) => {
  /**
   * The extended expiry of each token that was used at this node, earliest first. Clients of etcd log in only
   * once, and expect a token to stay valid for as long as they use it. This map is not replicated.
   */
  const extendedUntilMillis = new Map<string, number>()
  const extend = (token: string, nowMillis: number): void => {
    // Deleting the token first moves it to the end of the map, which keeps the map sorted by expiry.
    extendedUntilMillis.delete(token)
    extendedUntilMillis.set(token, nowMillis + tokenTtlMillis)
    // Forget the extensions that have run out, and the oldest ones if there are too many.
    for (const [oldestToken, untilMillis] of extendedUntilMillis) {
      if (untilMillis > nowMillis && extendedUntilMillis.size <= maxExtendedTokens) break
      extendedUntilMillis.delete(oldestToken)
    }
  }

  return (token) =>
    ({ data: { secret }, users }) =>
      Effect.map(Clock.currentTimeMillis, (nowMillis) => {
        const { expiresMillis, name } = Secrets.claimsOf(token)
        const user = users.get(name)
        if (secret === null || user === undefined || user.password === null) return undefined
        // The token is genuine if signing its claims again gives the same token. The signature covers the
        // password's hash, so a token from before a change of password fails here.
        if (!Secrets.isSame(token, Secrets.tokenOf(secret, user, expiresMillis))) return undefined
        const remainingMillis = (extendedUntilMillis.get(token) ?? expiresMillis) - nowMillis
        if (remainingMillis <= 0) return undefined
        if (remainingMillis < tokenTtlMillis - extensionIntervalMillis) extend(token, nowMillis)
        return user
      })
}

export const textOf = (password: string | Redacted.Redacted): string =>
  typeof password === "string" ? password : Redacted.value(password)
