/** The changes of users, roles and permissions. The rules are those of etcd 3.5's Auth service. */
import * as Schema from "effect/Schema"
import { Range } from "../machine/RangeRequest.ts"
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"
import { AuthError, roleNotFound, userNotFound } from "./AuthError.ts"
import {
  type AuthState,
  type Data,
  decode,
  encode,
  maxBytes,
  Name,
  PasswordHash,
  Permission,
  type Role,
  root,
  Secret,
  type User
} from "./AuthState.ts"

/** The node that proposes a change makes its random values and hashes. */
export const Change = Schema.TaggedUnion({
  Enable: { secret: Secret },
  Disable: {},
  AddUser: { user: Name, password: PasswordHash },
  DeleteUser: { user: Name },
  ChangePassword: { user: Name, password: PasswordHash },
  GrantRole: { user: Name, role: Name },
  RevokeRole: { user: Name, role: Name },
  AddRole: { role: Name },
  DeleteRole: { role: Name },
  GrantPermission: { role: Name, permission: Permission },
  RevokePermission: { role: Name, range: Range }
})
export type Change = typeof Change.Type

/** Returns the next state. */
export const apply = (auth: AuthState, change: Change): AuthState | AuthError => {
  const changed = changedBy(auth, change)
  if (changed === undefined) return auth
  if (changed instanceof AuthError) return changed
  // etcd does not count this one.
  const revision = auth.data.revision + (change._tag === "Enable" ? 0 : 1)
  const bytes = encode({ ...auth.data, ...changed, revision })
  // The other changes must work at the limit too. They add a few bytes at most, once for each user.
  const isAddition = /^(Add|Grant)/.test(change._tag)
  // The bytes of the command are a view of a block of the log, so the state is made from a copy.
  return isAddition && bytes.byteLength > maxBytes
    ? refuse(
        "LimitReached",
        `Users, roles and permissions are limited to ${maxBytes} bytes in total. Delete some`
      )
    : decode(bytes)
}

const refuse = (reason: AuthError["reason"], message: string) => new AuthError({ reason, message })

const rootRequired = () =>
  refuse("RootRequired", "While authentication is enabled, the user root must exist and have the role root")

/** `undefined` if nothing changes. */
const changedBy = (auth: AuthState, change: Change): Partial<Data> | AuthError | undefined => {
  const { data, isEnabled, roles, users } = auth
  const epoch = data.revision + 1
  const withUser = (name: string, f: (user: User) => Partial<User> | AuthError | undefined) => {
    const user = users.get(name)
    const changed = user === undefined ? userNotFound(name) : f(user)
    return changed === undefined || changed instanceof AuthError
      ? changed
      : { users: data.users.map((other) => (other === user ? { ...other, ...changed } : other)) }
  }
  const withRole = (name: string, f: (role: Role) => Role["permissions"] | AuthError) => {
    const role = roles.get(name)
    const permissions = role === undefined ? roleNotFound(name) : f(role)
    return permissions instanceof AuthError
      ? permissions
      : { roles: data.roles.map((other) => (other === role ? { name, permissions } : other)) }
  }

  switch (change._tag) {
    case "Enable": {
      if (isEnabled) return undefined
      const user = users.get(root)
      if (user === undefined) return refuse("RootUserMissing", "Add the user root first")
      return user.roles.includes(root)
        ? { secret: change.secret }
        : refuse("RootRoleMissing", "Grant the role root to the user root first")
    }
    case "Disable":
      return isEnabled ? { secret: null } : undefined
    case "AddUser":
      return users.has(change.user)
        ? refuse("UserExists", `The user ${JSON.stringify(change.user)} already exists`)
        : {
            users: sorted([...data.users, { name: change.user, password: change.password, epoch, roles: [] }])
          }
    case "DeleteUser":
      if (isEnabled && change.user === root) return rootRequired()
      return users.has(change.user)
        ? { users: data.users.filter(({ name }) => name !== change.user) }
        : userNotFound(change.user)
    case "ChangePassword":
      return withUser(change.user, () => ({ password: change.password, epoch }))
    case "GrantRole":
      return withUser(change.user, (user) => {
        if (change.role !== root && !roles.has(change.role)) return roleNotFound(change.role)
        return user.roles.includes(change.role)
          ? undefined
          : { roles: [...user.roles, change.role].toSorted(KeyText.compare) }
      })
    case "RevokeRole":
      if (isEnabled && change.user === root && change.role === root) return rootRequired()
      return withUser(change.user, (user) =>
        user.roles.includes(change.role)
          ? withoutRole(user, change.role)
          : refuse("RoleNotGranted", `The user does not have the role ${JSON.stringify(change.role)}`)
      )
    case "AddRole":
      return roles.has(change.role)
        ? refuse("RoleExists", `The role ${JSON.stringify(change.role)} already exists`)
        : { roles: sorted([...data.roles, { name: change.role, permissions: [] }]) }
    case "DeleteRole":
      if (isEnabled && change.role === root) return rootRequired()
      if (!roles.has(change.role)) return roleNotFound(change.role)
      return {
        roles: data.roles.filter(({ name }) => name !== change.role),
        users: data.users.map((user) => withoutRole(user, change.role))
      }
    case "GrantPermission": {
      const { from, to } = change.permission.range
      if (to !== null && KeyText.compare(from, to) >= 0)
        return refuse("RangeInvalid", "A permission's range must end after its first key")
      return withRole(change.role, (role) =>
        [...withoutRange(role, { from, to }), change.permission].toSorted((one, other) =>
          KeyText.compare(one.range.from, other.range.from)
        )
      )
    }
    case "RevokePermission":
      return withRole(change.role, (role) => {
        const rest = withoutRange(role, change.range)
        return rest.length < role.permissions.length
          ? rest
          : refuse("PermissionNotGranted", "The role has no permission for exactly this range")
      })
  }
}

const sorted = <A extends { readonly name: string }>(all: ReadonlyArray<A>): ReadonlyArray<A> =>
  all.toSorted((one, other) => KeyText.compare(one.name, other.name))

const withoutRole = (user: User, role: string): User => ({
  ...user,
  roles: user.roles.filter((name) => name !== role)
})

const withoutRange = ({ permissions }: Role, { from, to }: Bounds): Role["permissions"] =>
  permissions.filter(({ range }) => range.from !== from || range.to !== to)
