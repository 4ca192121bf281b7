/** The messages of etcd's service Auth. */
import { header } from "./KvMessages.ts"
import { bool, bytes, enumeration, list, message, string, uint } from "./Table.ts"

const Permission = message("Permission", {
  permType: [1, enumeration("PermissionType", ["READ", "WRITE", "READWRITE"])],
  key: [2, bytes],
  range_end: [3, bytes]
})

export const Name = message("AuthName", { name: [1, string] })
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
