/**
 * The protobuf messages of etcd's service Auth, which manages users, roles and their permissions.
 *
 * Each field is declared as `name: [number, type]` (see `Table.ts`), and its name and number must match
 * etcd's `.proto` files. The names of the messages are not part of the protocol, so methods whose messages
 * have the same fields can share one. `Methods.ts` says which method uses which.
 */
import { header } from "./KvMessages.ts"
import { bool, bytes, enumeration, list, message, string, uint } from "./Table.ts"

/** Access to one key, or with `range_end`, to the keys from `key` up to but excluding that end. */
const Permission = message("Permission", {
  permType: [1, enumeration("PermissionType", ["READ", "WRITE", "READWRITE"])],
  key: [2, bytes],
  range_end: [3, bytes]
})

/**
 * The request of `UserGet` and `UserDelete`, where it names a user, and of `RoleAdd`, where it names a role.
 */
export const Name = message("AuthName", { name: [1, string] })
/** The request of `RoleGet` and `RoleDelete`. */
export const Role = message("AuthRole", { role: [1, string] })

export const StatusResponse = message("AuthStatusResponse", {
  header,
  enabled: [2, bool],
  authRevision: [3, uint]
})
export const AuthenticateRequest = message("AuthenticateRequest", {
  name: [1, string],
  password: [2, string]
})
export const AuthenticateResponse = message("AuthenticateResponse", { header, token: [2, string] })

export const UserAddRequest = message("AuthUserAddRequest", {
  name: [1, string],
  password: [2, string],
  options: [3, message("UserAddOptions", { no_password: [1, bool] })],
  hashedPassword: [4, string]
})
export const ChangePasswordRequest = message("AuthUserChangePasswordRequest", {
  name: [1, string],
  password: [2, string],
  hashedPassword: [3, string]
})
export const GrantRoleRequest = message("AuthUserGrantRoleRequest", { user: [1, string], role: [2, string] })
export const RevokeRoleRequest = message("AuthUserRevokeRoleRequest", {
  name: [1, string],
  role: [2, string]
})
export const UsersResponse = message("AuthUserListResponse", { header, users: [2, list(string)] })
/** The response of `RoleList`, with all roles, and of `UserGet`, with the roles of that user. */
export const RolesResponse = message("AuthRoleListResponse", { header, roles: [2, list(string)] })

export const RoleGetResponse = message("AuthRoleGetResponse", { header, perm: [2, list(Permission)] })
export const GrantPermissionRequest = message("AuthRoleGrantPermissionRequest", {
  name: [1, string],
  perm: [2, Permission]
})
export const RevokePermissionRequest = message("AuthRoleRevokePermissionRequest", {
  role: [1, string],
  key: [2, bytes],
  range_end: [3, bytes]
})
