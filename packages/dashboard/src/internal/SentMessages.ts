import * as Context from "effect/Context"

/**
 * Returns how many messages this node has sent to each other node, by tag. If it is provided to
 * `Dashboard.layer`, the page animates them. Count them with the `mapTransport` option of `NodeRaft.layer`.
 * Default: none.
 *
 * @since 0.1.0
 * @category services
 */
export const SentMessages = Context.Reference<
  () => Readonly<Record<string, Readonly<Record<string, number>>>>
>("@effect-raft/dashboard/SentMessages", { defaultValue: () => () => ({}) })
