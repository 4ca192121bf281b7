/** The members of a cluster as text, in the form of the `--member` flags. */
import * as Membership from "@effect-raft/core/Membership"

export const of = (membership: Membership.Membership): string =>
  Membership.allMembers(membership)
    .map(({ address, id }) => `${id}=${address}`)
    .join(", ")
