/** The service `Auth`, made of the node and the methods of its state machine. */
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

/** The stores of callers are kept, because making one takes longer than a call. */
const maxStores = 1024

export const make = Effect.fnUntraced(function* () {
  const node = yield* KvMachine.Node
  const raft = yield* RaftNode
  const machine = yield* KvMachine
  const { maxValueBytes } = yield* Kv
  const Secrets = yield* Effect.promise(() => import("./Secrets.ts"))
  const identities = Identities.make(node, Secrets)
  yield* Logins.accept(identities)

  const stores = new Map<string, Kv["Service"]>()
  const kvFor = (caller: Caller.Caller): Kv["Service"] => {
    const key = `${caller.kind} ${caller.role ?? ""} ${caller.id ?? ""}`
    const known = stores.get(key)
    if (known !== undefined) return known
    if (stores.size === maxStores) stores.clear()
    const kv = KvService.make(methodsFor(machine, caller), maxValueBytes)
    stores.set(key, kv)
    return kv
  }

  /** A refusal is confirmed, because this node may be behind. */
  const require = (checkAccess: (state: KvState) => AccessDenied | undefined) =>
    node.read(checkAccess, stale).pipe(
      Effect.flatMap((denial) => (denial === undefined ? Effect.undefined : node.read(checkAccess))),
      Effect.mapError(Errors.ofRead),
      Effect.flatMap((denial) => (denial === undefined ? Effect.void : Effect.fail(Errors.denied(denial))))
    )

  const change = (asked: Change): Effect.Effect<void, AuthError | KvError<WriteReason>> => {
    const names = ["user" in asked && asked.user, "role" in asked && asked.role]
    const invalid = names.find((name) => name !== false && !isName(name))
    if (typeof invalid === "string") {
      const message = `Invalid name ${JSON.stringify(invalid.slice(0, 64))}: expected 1 to ${maxNameBytes} bytes of UTF-8`
      return Effect.fail(new AuthError({ reason: "NameInvalid", message }))
    }
    return Effect.mapError(machine.AuthChange({ change: asked }), (error) =>
      error._tag === "AuthError" ? error : Errors.ofWrite(error)
    )
  }

  const withRange = (range: KeyRange.KeyRange, toChange: (range: KeyRange.Bounds) => Change) =>
    Effect.matchEffect(Arguments.checkRange("a permission", range), {
      onSuccess: () => change(toChange(KeyRange.from(range))),
      onFailure: ({ message }) => Effect.fail(new AuthError({ reason: "RangeInvalid", message }))
    })

  const withPassword = Effect.fnUntraced(function* (
    _tag: "AddUser" | "ChangePassword",
    user: string,
    password: Password | null
  ) {
    const text = Identities.textOf(password ?? "")
    const caller = yield* Caller.Current
    // Before the expensive hash.
    if (caller !== undefined) yield* requireRoot(caller)
    return yield* change({ _tag, user, password: text === "" ? null : yield* Secrets.hash(text) })
  })

  const requireRoot = (caller: Caller.Caller) => ask(raft.requireOperator(caller))

  return {
    ...identities,
    kvFor,
    requireRoot,
    requireUser: (caller) => require((state) => Rules.anyUser(state, {}, caller)),
    checkRead: (state, caller, range) => {
      const denial = Rules.readRange(state, { range }, caller)
      return denial && Errors.denied(denial)
    },
    status: ask(machine.AuthStatus()),
    enable: Effect.suspend(() => change({ _tag: "Enable", secret: Secrets.newSecret() })),
    disable: change({ _tag: "Disable" }),
    users: {
      list: Effect.map(ask(machine.AuthNames()), ({ users }) => users),
      get: (name) =>
        Effect.flatMap(ask(machine.AuthUser({ name })), (roles) =>
          roles === null ? Effect.fail(userNotFound(name)) : Effect.succeed({ roles })
        ),
      add: (user, password) => withPassword("AddUser", user, password),
      changePassword: (user, password) => withPassword("ChangePassword", user, password),
      delete: (user) => change({ _tag: "DeleteUser", user }),
      grantRole: (user, role) => change({ _tag: "GrantRole", user, role }),
      revokeRole: (user, role) => change({ _tag: "RevokeRole", user, role })
    },
    roles: {
      list: Effect.map(ask(machine.AuthNames()), ({ roles }) => roles),
      get: (name) =>
        Effect.flatMap(ask(machine.AuthRole({ name })), (permissions) =>
          permissions === null ? Effect.fail(roleNotFound(name)) : Effect.succeed({ permissions })
        ),
      add: (role) => change({ _tag: "AddRole", role }),
      delete: (role) => change({ _tag: "DeleteRole", role }),
      grantPermission: (role, access, keys) =>
        withRange(keys, (range) => ({ _tag: "GrantPermission", role, permission: { range, access } })),
      revokePermission: (role, keys) =>
        withRange(keys, (range) => ({ _tag: "RevokePermission", role, range }))
    }
  } satisfies AuthApi
})

const ask = <A>(query: Effect.Effect<A, RaftError>) => Effect.mapError(query, Errors.ofRead)

type Method = (
  payload: unknown,
  options: unknown
) => Effect.Effect<unknown, RaftError> | Stream.Stream<unknown, RaftError>

/** The methods of `machine`, called on behalf of `caller`. */
const methodsFor = (machine: KvMachine["Service"], caller: Caller.Caller): KvMachine["Service"] =>
  Object.fromEntries(
    Object.entries(machine as unknown as Record<string, Method>).map(([name, method]): [string, Method] => [
      name,
      (payload, options) => {
        const call = method(payload, options)
        return Effect.isEffect(call)
          ? Effect.provideService(call, Caller.Current, caller)
          : Stream.provideService(call, Caller.Current, caller)
      }
    ])
  ) as unknown as KvMachine["Service"]
