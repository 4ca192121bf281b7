/**
 * The reads of `RaftMessageStorage` that can take several queries, because both a query and its answer are
 * limited in size.
 *
 * Each query goes through `Shutdown.call`, which adds a timeout. Once a runner that is shutting down has
 * _given up_ on the quorum, `call` sends nothing: it runs the option `orElse`, or by default interrupts its
 * caller.
 */
import * as Effect from "effect/Effect"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import type * as Reply from "effect/cluster/Reply"
import * as ShardId from "effect/cluster/ShardId"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import { addressKey, isDelayed, type Message } from "../machine/Message.ts"
import { splitIntoParts } from "./StorageCalls.ts"
import * as EncodedMessage from "./EncodedMessage.ts"
import type { RunnerState } from "./LocalRunner.ts"

/** How many request ids go into one query for replies, so that it stays below the limit of 1 MiB. */
const maxIdsPerQuery = 10_000

export const make = (cluster: ClusterMachine["Service"], runner: RunnerState) => {
  const { call } = runner.shutdown

  /** Reads the replies to these requests. Each answer says in `checked` how many of the ids it covers. */
  const repliesTo = Effect.fnUntraced(function* (
    ids: ReadonlyArray<string>,
    { includeAcknowledged }: { readonly includeAcknowledged: boolean }
  ) {
    const found: Array<Reply.Encoded> = []
    let remainingIds = ids
    while (remainingIds.length > 0) {
      // The unacknowledged replies are read by the one fiber with which Effect polls for all waiting callers.
      // If the runner gives up, that fiber gets an empty answer and is not interrupted, because
      // `Shutdown.abandonWaits` ends those callers through its next poll.
      const callOptions = includeAcknowledged
        ? {}
        : { orElse: Effect.succeed({ checked: remainingIds.length, replies: [] }) }
      const { checked, replies } = yield* call(
        cluster.RepliesTo({ ids: remainingIds.slice(0, maxIdsPerQuery), all: includeAcknowledged }),
        callOptions
      )
      found.push(...replies.map(EncodedMessage.fromReply))
      remainingIds = remainingIds.slice(checked)
    }
    return found
  })

  /**
   * Reads the messages that the runner has not read yet, and records them as read. The state machine does not
   * know what was read, so each query lists those messages by their delivery indexes (see `LocalRunner.ts`).
   */
  const unprocessedMessages: MessageStorage.Encoded["unprocessedMessages"] = Effect.fnUntraced(
    function* (shards, nowMillis, options) {
      const limit = options?.limit ?? Number.MAX_SAFE_INTEGER
      const addresses = options?.addresses?.map((address) =>
        addressKey(ShardId.toString(address.shardId), address)
      )
      // A long list of entities takes several queries. `null` stands for all entities.
      const entityLists = addresses === undefined ? [null] : splitIntoParts(addresses, ({ length }) => length)
      const readEarlier = runner.indexesRead(nowMillis)
      const found: Array<Message> = []
      // How many more delayed requests this read may return.
      let maxDelayed = runner.delayedCapacity(nowMillis)
      const commonFields = { runner: runner.process, shards, nowMillis }
      for (const entities of entityLists) {
        let hasMore = true
        while (hasMore && found.length < limit) {
          const answer = yield* call(
            cluster.Unprocessed({
              ...commonFields,
              entities,
              known: [...readEarlier, ...found.map(({ position }) => position)],
              limit: limit - found.length,
              maxDelayed
            })
          ).pipe(Effect.tapError(() => runner.readFailed.open))
          found.push(...answer.messages)
          maxDelayed -= answer.messages.filter(isDelayed).length
          hasMore = answer.hasMore
        }
      }
      // This comes after the last query, because if any query fails, the runner gets none of the messages.
      runner.recordRead(found, nowMillis)
      if (maxDelayed === 0) runner.delayedLimitReached.openUnsafe()
      return found.map(EncodedMessage.fromUnprocessed)
    }
  )

  /**
   * Reads those of the requests that can be processed now. An answer is limited in size, so this asks again
   * for the missing ones. Requests that can't be processed are in no answer, so an empty answer ends the
   * loop.
   */
  const unprocessedMessagesById: MessageStorage.Encoded["unprocessedMessagesById"] = Effect.fnUntraced(
    function* (ids, nowMillis) {
      const found: Array<Message> = []
      const remainingIds = new Set(ids.map(String))
      while (remainingIds.size > 0) {
        const requests = yield* call(cluster.UnprocessedWithIds({ ids: Array.from(remainingIds), nowMillis }))
        if (requests.length === 0) break
        found.push(...requests)
        for (const { id } of requests) remainingIds.delete(id)
      }
      return found.map(EncodedMessage.fromUnprocessed)
    }
  )

  return { repliesTo, unprocessedMessages, unprocessedMessagesById }
}
