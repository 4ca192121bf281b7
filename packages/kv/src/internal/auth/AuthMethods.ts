/** The commands and queries of `KvMachine` for users and roles. No query returns a hash or the secret. */
import * as Schema from "effect/Schema"
import type { KvState } from "../machine/KvState.ts"
import * as AuthCommand from "./AuthCommand.ts"
import { AuthError } from "./AuthError.ts"
import { Permission } from "./AuthState.ts"

export const change = {
  payload: { change: AuthCommand.Change },
  error: AuthError,
  role: "operator" as const,
  apply: (state: KvState, payload: { readonly change: AuthCommand.Change }) => {
    const next = AuthCommand.apply(state.store.auth, payload.change)
    if (next instanceof AuthError) return { error: next }
    state.store.auth = next
    state.authChanged()
    return { state }
  }
}

const Names = Schema.Array(Schema.String)
const ofName = { name: Schema.String }

export const status = {
  success: Schema.Struct({ enabled: Schema.Boolean, revision: Schema.Natural }),
  read: ({ store: { auth } }: KvState) => ({ enabled: auth.isEnabled, revision: auth.data.revision })
}

export const names = {
  success: Schema.Struct({ users: Names, roles: Names }),
  read: ({ store: { auth } }: KvState) => ({ users: [...auth.users.keys()], roles: [...auth.roles.keys()] })
}

export const user = {
  payload: ofName,
  success: Schema.NullOr(Names),
  read: ({ store }: KvState, { name }: { readonly name: string }) => store.auth.users.get(name)?.roles ?? null
}

export const role = {
  payload: ofName,
  success: Schema.NullOr(Schema.Array(Permission)),
  read: ({ store }: KvState, { name }: { readonly name: string }) =>
    store.auth.roles.get(name)?.permissions ?? null
}

/**
 * Opens a cursor that is also asked for an item when permissions change, so that a forbidden one ends at
 * once.
 */
export const woken = <A>(
  state: KvState,
  cursor: { next(): A; close(): void },
  onReady: () => void
): { readonly next: () => A; readonly close: () => void } => {
  const stop = state.onAuthChange(onReady)
  return {
    next: () => cursor.next(),
    close: () => {
      stop()
      cursor.close()
    }
  }
}
