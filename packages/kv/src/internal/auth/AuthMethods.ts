/**
 * The definitions of `KvMachine`'s command and queries for users and roles, which `AuthService.ts` calls. No
 * query returns a password hash, or the secret that signs tokens.
 */
import * as Schema from "effect/Schema"
import type { KvState } from "../machine/KvState.ts"
import * as AuthCommand from "./AuthCommand.ts"
import { AuthError } from "./AuthError.ts"
import { Permission } from "./AuthState.ts"

/**
 * The command `AuthChange`. It has no `allow` rule, so while authentication is enabled, only a user with the
 * role root may send it.
 */
export const change = {
  payload: { change: AuthCommand.Change },
  error: AuthError,
  // The role that a client's certificate must have. It is unrelated to the roles of users.
  role: "operator" as const,
  apply: (state: KvState, payload: { readonly change: AuthCommand.Change }) => {
    const next = AuthCommand.apply(state.store.auth, payload.change)
    if (next instanceof AuthError) return { error: next }
    state.store.auth = next
    // Open watches must check their permissions again; see `woken`.
    state.authChanged()
    return { state }
  }
}

const Names = Schema.Array(Schema.String)
const namePayload = { name: Schema.String }

export const status = {
  success: Schema.Struct({ enabled: Schema.Boolean, revision: Schema.Natural }),
  read: ({ store: { auth } }: KvState) => ({ enabled: auth.isEnabled, revision: auth.data.revision })
}

/** The names of all users and of all roles. */
export const names = {
  success: Schema.Struct({ users: Names, roles: Names }),
  read: ({ store: { auth } }: KvState) => ({ users: [...auth.users.keys()], roles: [...auth.roles.keys()] })
}

/** The roles of a user, or `null` if the user does not exist. */
export const user = {
  payload: namePayload,
  success: Schema.NullOr(Names),
  read: ({ store }: KvState, { name }: { readonly name: string }) => store.auth.users.get(name)?.roles ?? null
}

/** The permissions of a role, or `null` if the role does not exist. */
export const role = {
  payload: namePayload,
  success: Schema.NullOr(Schema.Array(Permission)),
  read: ({ store }: KvState, { name }: { readonly name: string }) =>
    store.auth.roles.get(name)?.permissions ?? null
}

/**
 * Wraps the cursor of a watch, so that `onReady` is also called whenever users or roles change. The stream
 * then asks for the next item, which makes the node check the caller's permission again. So a watch that has
 * become forbidden ends at once, even if its range is quiet.
 */
export const woken = <A>(
  state: KvState,
  cursor: { next(): A; close(): void },
  onReady: () => void
): { readonly next: () => A; readonly close: () => void } => {
  const stopListening = state.onAuthChange(onReady)
  return {
    next: () => cursor.next(),
    close: () => {
      stopListening()
      cursor.close()
    }
  }
}
