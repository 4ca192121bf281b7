/**
 * Implements the service `Auth` on a node of the key-value store. `AuthApi.ts` documents its operations.
 *
 * Users and roles are changed and read through the methods of `KvMachine`, which check the current caller's
 * permissions. Passwords and tokens are checked against this node's state, in `Identities.ts`.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { AccessDenied, RaftError } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { AuthApi, Password } from "./AuthApi.ts"
import { Kv } from "../../Kv.ts"
import type { KvError, WriteReason } from "../../KvError.ts"
import { KvMachine, type KvState } from "../../KvMachine.ts"
import * as Arguments from "../Arguments.ts"
import * as Errors from "../Errors.ts"
import * as KvService from "../KvService.ts"
import * as KeyRange from "../store/KeyRange.ts"
import type { Change } from "./AuthCommand.ts"
import { AuthError, roleNotFound, userNotFound } from "./AuthError.ts"
import { isName, maxNameBytes } from "./AuthState.ts"
import * as Identities from "./Identities.ts"
import * as Rules from "./Rules.ts"
import * as Logins from "./Logins.ts"

const stale = { consistency: "stale" } as const

/**
 * `kvFor` caches the `Kv` of each caller, because building one takes longer than a call. When the cache has
 * this many, it is emptied.
 */
const maxCachedStores = 1024

export const make = Effect.fnUntraced(function* () {
  const node = yield* KvMachine.Node
  const raft = yield* RaftNode
  const machine = yield* KvMachine
  const { maxValueBytes } = yield* Kv
  // Loaded on demand, because it imports `node:crypto`.
  const Secrets = yield* Effect.promise(() => import("./Secrets.ts"))
  const identities = Identities.make(node, Secrets)
  // From now on, native clients can log in at this node.
  yield* Logins.accept(identities)

  const cachedStores = new Map<string, Kv["Service"]>()
  const kvFor = (caller: Caller.Caller): Kv["Service"] => {
    const cacheKey = `${caller.kind} ${caller.role ?? ""} ${caller.id ?? ""}`
    const cached = cachedStores.get(cacheKey)
    if (cached !== undefined) return cached
    if (cachedStores.size === maxCachedStores) cachedStores.clear()
    const kv = KvService.make(methodsFor(machine, caller), maxValueBytes)
    cachedStores.set(cacheKey, kv)
    return kv
  }

  /**
   * Fails if `findDenial` returns a denial. This node's own state is enough to accept a caller. A denial is
   * first confirmed with a linearizable read, because the node may not yet have applied the change that gives
   * access.
   */
  const requireAccess = (findDenial: (state: KvState) => AccessDenied | undefined) =>
    node.read(findDenial, stale).pipe(
      Effect.flatMap((denial) => (denial === undefined ? Effect.undefined : node.read(findDenial))),
      Effect.mapError(Errors.ofRead),
      Effect.flatMap((denial) => (denial === undefined ? Effect.void : Effect.fail(Errors.denied(denial))))
    )

  const requireRoot = (caller: Caller.Caller) => withKvError(raft.requireOperator(caller))

  /** Checks the names in a change, and sends it to the cluster. */
  const propose = (change: Change): Effect.Effect<void, AuthError | KvError<WriteReason>> => {
    const invalidName = findInvalidName(change)
    if (invalidName !== undefined) {
      const message = `Invalid name ${JSON.stringify(invalidName.slice(0, 64))}: expected 1 to ${maxNameBytes} bytes of UTF-8`
      return Effect.fail(new AuthError({ reason: "NameInvalid", message }))
    }
    return Effect.mapError(machine.AuthChange({ change }), (error) =>
      error._tag === "AuthError" ? error : Errors.ofWrite(error)
    )
  }

  /** Checks the range of a permission, and proposes the change that `toChange` makes from its bounds. */
  const proposeWithRange = (range: KeyRange.KeyRange, toChange: (range: KeyRange.Bounds) => Change) =>
    Effect.matchEffect(Arguments.checkRange("a permission", range), {
      onSuccess: () => propose(toChange(KeyRange.from(range))),
      onFailure: ({ message }) => Effect.fail(new AuthError({ reason: "RangeInvalid", message }))
    })

  /** Hashes a password, and proposes the change that sets it. An empty password counts as none. */
  const proposeWithPassword = Effect.fnUntraced(function* (
    _tag: "AddUser" | "ChangePassword",
    user: string,
    password: Password | null
  ) {
    const text = Identities.textOf(password ?? "")
    const caller = yield* Caller.Current
    // The command checks the caller too, but only after we have spent time on the expensive hash. Without a
    // caller, the call comes from the node's own process, which may do anything.
    if (caller !== undefined) yield* requireRoot(caller)
    const hash = text === "" ? null : yield* Secrets.hash(text)
    return yield* propose({ _tag, user, password: hash })
  })

  return {
    ...identities,
    kvFor,
    requireRoot,
    requireUser: (caller) => requireAccess((state) => Rules.anyUser(state, {}, caller)),
    checkRead: (state, caller, range) => {
      const denial = Rules.readRange(state, { range }, caller)
      return denial && Errors.denied(denial)
    },
    status: withKvError(machine.AuthStatus()),
    enable: Effect.suspend(() => propose({ _tag: "Enable", secret: Secrets.newSecret() })),
    disable: propose({ _tag: "Disable" }),
    users: {
      list: Effect.map(withKvError(machine.AuthNames()), ({ users }) => users),
      get: (name) =>
        Effect.flatMap(withKvError(machine.AuthUser({ name })), (roles) =>
          roles === null ? Effect.fail(userNotFound(name)) : Effect.succeed({ roles })
        ),
      add: (user, password) => proposeWithPassword("AddUser", user, password),
      changePassword: (user, password) => proposeWithPassword("ChangePassword", user, password),
      delete: (user) => propose({ _tag: "DeleteUser", user }),
      grantRole: (user, role) => propose({ _tag: "GrantRole", user, role }),
      revokeRole: (user, role) => propose({ _tag: "RevokeRole", user, role })
    },
    roles: {
      list: Effect.map(withKvError(machine.AuthNames()), ({ roles }) => roles),
      get: (name) =>
        Effect.flatMap(withKvError(machine.AuthRole({ name })), (permissions) =>
          permissions === null ? Effect.fail(roleNotFound(name)) : Effect.succeed({ permissions })
        ),
      add: (role) => propose({ _tag: "AddRole", role }),
      delete: (role) => propose({ _tag: "DeleteRole", role }),
      grantPermission: (role, access, keys) =>
        proposeWithRange(keys, (range) => ({ _tag: "GrantPermission", role, permission: { range, access } })),
      revokePermission: (role, keys) =>
        proposeWithRange(keys, (range) => ({ _tag: "RevokePermission", role, range }))
    }
  } satisfies AuthApi
})

const findInvalidName = (change: Change): string | undefined => {
  if ("user" in change && !isName(change.user)) return change.user
  if ("role" in change && !isName(change.role)) return change.role
  return undefined
}

const withKvError = <A>(query: Effect.Effect<A, RaftError>) => Effect.mapError(query, Errors.ofRead)

/** Any command, query or stream of the state machine, without its particular types. */
type Method = (
  payload: unknown,
  options: unknown
) => Effect.Effect<unknown, RaftError> | Stream.Stream<unknown, RaftError>

/** Returns a copy of `machine` whose methods are called on behalf of `caller`. */
const methodsFor = (machine: KvMachine["Service"], caller: Caller.Caller): KvMachine["Service"] => {
  const methods = Object.entries(machine as unknown as Record<string, Method>)
  const boundMethods = methods.map(([name, method]) => [name, bindCaller(method, caller)] as const)
  return Object.fromEntries(boundMethods) as unknown as KvMachine["Service"]
}

const bindCaller =
  (method: Method, caller: Caller.Caller): Method =>
  (payload, options) => {
    const call = method(payload, options)
    return Effect.isEffect(call)
      ? Effect.provideService(call, Caller.Current, caller)
      : Stream.provideService(call, Caller.Current, caller)
  }
