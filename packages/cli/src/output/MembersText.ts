/** Formats the members of a cluster, for the subcommands that describe a data directory or a backup. */
import * as Membership from "@effect-raft/core/Membership"

/**
 * Lists the voters and learners in the form that the `--member` flag takes, such as "n1=10.0.0.1:7001,
 * n2=10.0.0.2:7001".
 */
export const of = (membership: Membership.Membership): string =>
  Membership.allMembers(membership)
    .map(({ address, id }) => `${id}=${address}`)
    .join(", ")
