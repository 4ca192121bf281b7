/** Users, roles and permissions. The store decides who may change them. */
import type { Auth, AuthError, Permission } from "@effect-raft/kv/Auth"
import * as Key from "@effect-raft/kv/Key"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Effect from "effect/Effect"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Name } from "../protocol/Methods.ts"
import type { Call, Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, ofKv } from "./Backend.ts"
import { boundsOf } from "./Requests.ts"

type Failure = AuthError | KvError | EtcdError.EtcdError

const authFailed = EtcdError.known("InvalidArgument", "authentication failed, invalid user ID or password")
const invalidManagement = EtcdError.known("InvalidArgument", "invalid auth management")
const emptyRole = EtcdError.known("InvalidArgument", "role name is empty")
const noPermission = EtcdError.known("InvalidArgument", "permission not given")
const hashed = EtcdError.own(
  "InvalidArgument",
  "hashedPassword is a bcrypt hash, but this server uses scrypt. Send the password instead"
)

const precondition = (text: string) => EtcdError.known("FailedPrecondition", text)

const refusals: Partial<Record<AuthError["reason"], EtcdError.EtcdError>> = {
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

const statusOf = (error: Failure): EtcdError.EtcdError => {
  if (error._tag !== "AuthError") return error._tag === "KvError" ? ofKv(error) : error
  const code = error.reason === "LimitReached" ? "ResourceExhausted" : "InvalidArgument"
  return refusals[error.reason] ?? EtcdError.own(code, error.message)
}

/** In the order of etcd's numbers. */
const accesses = ["read", "write", "readwrite"] as const

const permissionOf = ({ access, range: { from, to } }: Permission) => ({
  permType: accesses.indexOf(access),
  key: Key.toBytes(from),
  range_end: Key.toBytes(to === `${from}\0` ? "" : (to ?? "\0"))
})

export const make = (
  { headerAfter, localHeader }: Backend,
  { asCaller }: Access,
  auth: Auth["Service"]
): Handlers<Extract<Name, `${"Auth" | "User" | "Role"}${string}`>> => {
  const { roles, users } = auth
  const read = <A>(call: Call, query: Effect.Effect<A, Failure>) =>
    Effect.zipWith(asCaller(call, Effect.mapError(query, statusOf)), localHeader, (fields, header) => ({
      ...fields,
      header
    }))
  const change = (call: Call, command: Effect.Effect<void, Failure>) =>
    asCaller(call, Effect.mapError(command, statusOf)).pipe(
      Effect.andThen(headerAfter()),
      Effect.map((header) => ({ header }))
    )

  return {
    AuthEnable: (_, call) => change(call, auth.enable),
    AuthDisable: (_, call) => change(call, auth.disable),
    AuthStatus: (_, call) =>
      read(
        call,
        Effect.map(auth.status, ({ enabled, revision }) => ({ enabled, authRevision: revision }))
      ),
    // A client sends its expired token with this call, so that is not checked.
    Authenticate: ({ name, password }, { address }) =>
      auth.authenticate(name, password, { address }).pipe(
        Effect.mapError((error) =>
          error._tag === "KvError" && error.reason._tag === "Denied" ? authFailed : statusOf(error)
        ),
        Effect.zipWith(localHeader, (token, header) => ({ header, token }))
      ),

    UserAdd: ({ hashedPassword, name, options, password }, call) => {
      if (name === "") return change(call, Effect.fail(EtcdError.emptyUser))
      if (options?.no_password === true) return change(call, users.add(name, null))
      return change(call, hashedPassword === "" ? users.add(name, password) : Effect.fail(hashed))
    },
    UserChangePassword: ({ hashedPassword, name, password }, call) =>
      change(call, hashedPassword === "" ? users.changePassword(name, password) : Effect.fail(hashed)),
    UserGet: ({ name }, call) => read(call, users.get(name)),
    UserList: (_, call) =>
      read(
        call,
        Effect.map(users.list, (names) => ({ users: names }))
      ),
    UserDelete: ({ name }, call) => change(call, users.delete(name)),
    UserGrantRole: ({ role, user }, call) => change(call, users.grantRole(user, role)),
    UserRevokeRole: ({ name, role }, call) => change(call, users.revokeRole(name, role)),

    RoleAdd: ({ name }, call) => change(call, name === "" ? Effect.fail(emptyRole) : roles.add(name)),
    RoleGet: ({ role }, call) =>
      read(
        call,
        Effect.map(roles.get(role), ({ permissions }) => ({ perm: permissions.map(permissionOf) }))
      ),
    RoleList: (_, call) =>
      read(
        call,
        Effect.map(roles.list, (names) => ({ roles: names }))
      ),
    RoleDelete: ({ role }, call) => change(call, roles.delete(role)),
    RoleGrantPermission: ({ name, perm }, call) => {
      if (perm === undefined) return change(call, Effect.fail(noPermission))
      const access = accesses[perm.permType]
      return access === undefined || perm.key.byteLength === 0
        ? change(call, Effect.fail(invalidManagement))
        : change(call, roles.grantPermission(name, access, boundsOf(perm)))
    },
    RoleRevokePermission: (request, call) =>
      change(call, roles.revokePermission(request.role, boundsOf(request)))
  }
}
