/**
 * The ids that the store gives to callers. A certificate's is its common name. After a login it is the name,
 * U+0000 and the epoch of the password that was checked, so that a change of the password ends the caller's
 * access.
 */
import type { User } from "./AuthState.ts"

export const fromUser = ({ epoch, name }: Pick<User, "epoch" | "name">): string => `${name}\0${epoch}`

/** The id of a connection whose password or token was wrong. No user has an empty name. */
export const rejected = fromUser({ name: "", epoch: 0 })

/** `epoch` is `undefined` for a certificate. */
export const parse = (id: string): { readonly name: string; readonly epoch: number | undefined } => {
  const at = id.lastIndexOf("\0")
  return at < 0 ? { name: id, epoch: undefined } : { name: id.slice(0, at), epoch: Number(id.slice(at + 1)) }
}
