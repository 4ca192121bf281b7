/**
 * The format of `Caller.id` for clients of the key-value store.
 *
 * - For a client that has only a certificate, the id is the certificate's common name.
 * - After a login with a password or a token, the id is the user's name, U+0000, and the password's _epoch_,
 *   a number that changes whenever the password is set. `Rules.ts` compares it with the user's current epoch
 *   for each call, so changing a password also locks out the clients that are already logged in.
 */
import type { User } from "./AuthState.ts"

/** The id of a client that has logged in as this user. */
export const fromUser = ({ epoch, name }: Pick<User, "epoch" | "name">): string => `${name}\0${epoch}`

/**
 * The id of a connection whose password or token was wrong. It matches no user, because no user has an empty
 * name.
 */
export const rejected = fromUser({ name: "", epoch: 0 })

/** Splits an id into its parts. `epoch` is `undefined` if the id comes from a certificate. */
export const parse = (id: string): { readonly name: string; readonly epoch: number | undefined } => {
  // Take the last U+0000, because a name may contain that character too.
  const separatorIndex = id.lastIndexOf("\0")
  if (separatorIndex < 0) return { name: id, epoch: undefined }
  return { name: id.slice(0, separatorIndex), epoch: Number(id.slice(separatorIndex + 1)) }
}
