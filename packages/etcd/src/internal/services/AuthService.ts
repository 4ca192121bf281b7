/**
 * etcd's service Auth: logging in, and managing users, roles and permissions.
 *
 * The handlers only translate. The key-value store's own `Auth` keeps the users and roles, and decides
 * whether the caller may read or change them. Its errors become the ones that etcd returns in the same
 * situation, because etcd's clients compare their texts.
 */
import type { Auth, AuthError, Permission } from "@effect-raft/kv/Auth"
import * as Key from "@effect-raft/kv/Key"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Effect from "effect/Effect"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Name } from "../protocol/Methods.ts"
import type { Call, Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"
import { fromKvError } from "./ErrorMapping.ts"
import { boundsOf } from "./Requests.ts"

/** An operation fails with an error of the store, or with one that a handler here has found. */
type Failure = AuthError | KvError | EtcdError.EtcdError

const authFailed = EtcdError.known("InvalidArgument", "authentication failed, invalid user ID or password")
const invalidManagement = EtcdError.known("InvalidArgument", "invalid auth management")
const emptyRole = EtcdError.known("InvalidArgument", "role name is empty")
const noPermission = EtcdError.known("InvalidArgument", "permission not given")
const hashedPasswordRefused = EtcdError.own(
  "InvalidArgument",
  "hashedPassword is a bcrypt hash, but this server uses scrypt. Send the password instead"
)

const precondition = (text: string) => EtcdError.known("FailedPrecondition", text)

/** The reasons of `AuthError` for which etcd has an error of its own. */
const etcdErrorByReason: Partial<Record<AuthError["reason"], EtcdError.EtcdError>> = {
  UserExists: precondition("user name already exists"),
  UserNotFound: precondition("user name not found"),
  RoleExists: precondition("role name already exists"),
  RoleNotFound: precondition("role name not found"),
  RoleNotGranted: precondition("role is not granted to the user"),
  PermissionNotGranted: precondition("permission is not granted to the role"),
  RootUserMissing: precondition("root user does not exist"),
  RootRoleMissing: precondition("root user does not have root role"),
  NotEnabled: precondition("authentication is not enabled"),
  RangeInvalid: invalidManagement,
  RootRequired: invalidManagement
}

const toEtcdError = (error: Failure): EtcdError.EtcdError => {
  switch (error._tag) {
    case "EtcdError":
      return error
    case "KvError":
      return fromKvError(error)
    case "AuthError": {
      const fallbackCode = error.reason === "LimitReached" ? "ResourceExhausted" : "InvalidArgument"
      return etcdErrorByReason[error.reason] ?? EtcdError.own(fallbackCode, error.message)
    }
  }
}

/** The store's kinds of access. The index of each is its number in etcd's field `permType`. */
const accessByPermType = ["read", "write", "readwrite"] as const

const toEtcdPermission = ({ access, range }: Permission) => ({
  permType: accessByPermType.indexOf(access),
  key: Key.toBytes(range.from),
  range_end: Key.toBytes(rangeEndOf(range))
})

/**
 * etcd's `range_end` for a range of the store, which is the reverse of `boundsOf`. It is "\0" if the range
 * has no end, and empty if the range is a single key.
 */
const rangeEndOf = ({ from, to }: Permission["range"]): string => {
  if (to === null) return "\0"
  return to === `${from}\0` ? "" : to
}

export const make = (
  { headerAfter, localHeader }: Backend,
  { asCaller }: Access,
  auth: Auth["Service"]
): Handlers<Extract<Name, `${"Auth" | "User" | "Role"}${string}`>> => {
  const { roles, users } = auth

  /** Runs a query with the permissions of the call's client. The response has the query's fields. */
  const read = <A>(call: Call, query: Effect.Effect<A, Failure>) =>
    Effect.zipWith(asCaller(call, Effect.mapError(query, toEtcdError)), localHeader, (fields, header) => ({
      ...fields,
      header
    }))

  /** Runs a command with the permissions of the call's client. The response has only a header. */
  const change = (call: Call, command: Effect.Effect<void, Failure>) =>
    asCaller(call, Effect.mapError(command, toEtcdError)).pipe(
      Effect.andThen(headerAfter()),
      Effect.map((header) => ({ header }))
    )

  /** Refuses an invalid request. The client is identified first, so an invalid token takes precedence. */
  const refuse = (call: Call, error: EtcdError.EtcdError) => change(call, Effect.fail(error))

  return {
    AuthEnable: (_, call) => change(call, auth.enable),
    AuthDisable: (_, call) => change(call, auth.disable),
    AuthStatus: (_, call) =>
      read(
        call,
        Effect.map(auth.status, ({ enabled, revision }) => ({ enabled, authRevision: revision }))
      ),
    // This handler ignores the call's token. A client whose token has expired still sends it when it logs in
    // again, and must not be refused for that.
    Authenticate: ({ name, password }, { address }) =>
      auth.authenticate(name, password, { address }).pipe(
        Effect.mapError((error) =>
          error._tag === "KvError" && error.reason._tag === "Denied" ? authFailed : toEtcdError(error)
        ),
        Effect.zipWith(localHeader, (token, header) => ({ header, token }))
      ),

    UserAdd: ({ hashedPassword, name, options, password }, call) => {
      if (name === "") return refuse(call, EtcdError.emptyUser)
      if (options?.no_password === true) return change(call, users.add(name, null))
      if (hashedPassword !== "") return refuse(call, hashedPasswordRefused)
      return change(call, users.add(name, password))
    },
    UserChangePassword: ({ hashedPassword, name, password }, call) => {
      if (hashedPassword !== "") return refuse(call, hashedPasswordRefused)
      return change(call, users.changePassword(name, password))
    },
    UserGet: ({ name }, call) => read(call, users.get(name)),
    UserList: (_, call) =>
      read(
        call,
        Effect.map(users.list, (names) => ({ users: names }))
      ),
    UserDelete: ({ name }, call) => change(call, users.delete(name)),
    UserGrantRole: ({ role, user }, call) => change(call, users.grantRole(user, role)),
    UserRevokeRole: ({ name, role }, call) => change(call, users.revokeRole(name, role)),

    RoleAdd: ({ name }, call) => (name === "" ? refuse(call, emptyRole) : change(call, roles.add(name))),
    RoleGet: ({ role }, call) =>
      read(
        call,
        Effect.map(roles.get(role), ({ permissions }) => ({ perm: permissions.map(toEtcdPermission) }))
      ),
    RoleList: (_, call) =>
      read(
        call,
        Effect.map(roles.list, (names) => ({ roles: names }))
      ),
    RoleDelete: ({ role }, call) => change(call, roles.delete(role)),
    RoleGrantPermission: ({ name, perm }, call) => {
      if (perm === undefined) return refuse(call, noPermission)
      const access = accessByPermType[perm.permType]
      if (access === undefined || perm.key.byteLength === 0) return refuse(call, invalidManagement)
      return change(call, roles.grantPermission(name, access, boundsOf(perm)))
    },
    RoleRevokePermission: (request, call) =>
      change(call, roles.revokePermission(request.role, boundsOf(request)))
  }
}
