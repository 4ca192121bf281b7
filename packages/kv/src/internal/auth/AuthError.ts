/**
 * The error of the service `Auth` for a request that is wrong in itself. If access is denied or the cluster
 * is unavailable, the error is a `KvError` instead.
 */
import * as Schema from "effect/Schema"

/**
 * A request about users, roles or permissions was refused. Nothing was changed.
 *
 * @since 0.1.0
 * @category errors
 */
export class AuthError extends Schema.TaggedError<AuthError>()("AuthError", {
  reason: Schema.Literals([
    "NameInvalid",
    "RangeInvalid",
    "UserExists",
    "UserNotFound",
    "RoleExists",
    "RoleNotFound",
    "RoleNotGranted",
    "PermissionNotGranted",
    "RootUserMissing",
    "RootRoleMissing",
    "RootRequired",
    "NotEnabled",
    "LimitReached"
  ]),
  message: Schema.String
}) {}

export const userNotFound = (name: string): AuthError =>
  new AuthError({ reason: "UserNotFound", message: `The user ${JSON.stringify(name)} does not exist` })

export const roleNotFound = (name: string): AuthError =>
  new AuthError({ reason: "RoleNotFound", message: `The role ${JSON.stringify(name)} does not exist` })
