import * as Context from "effect/Context"

/**
 * Returns how many messages this node has sent to each other node, by tag. If you provide this service to
 * `Dashboard.layer`, the page animates the messages. To count them, wrap the transport with the
 * `mapTransport` option of `NodeRaft.layer`. By default there are no counts, and the page shows no messages.
 *
 * @since 0.1.0
 * @category services
 */
export const SentMessages = Context.Reference<
  () => Readonly<Record<string, Readonly<Record<string, number>>>>
>("@effect-raft/dashboard/SentMessages", { defaultValue: () => () => ({}) })
