/**
 * Keeps a node that has data from starting with a setting `restore` that could still take effect.
 * `DirectoryCheck` calls it.
 *
 * Only empty nodes restore, and they restore each history (one cluster's archived backups and log) only once.
 * Suppose that an operator sets `restore` to Monday's state, but the lost volumes come back, and the setting
 * stays. If the volumes failed to mount a month later, the empty nodes would take the cluster back to
 * Monday.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { StartingNode } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Keys from "../Keys.ts"
import * as Reader from "../reading/Reader.ts"
import type { Service } from "../stores/Service.ts"
import type { RestoreSetting } from "./RestoreSetting.ts"

/** Fails with `InvalidOptions` unless the setting is harmless. */
export const refuse = Effect.fnUntraced(function* (
  store: Service,
  setting: RestoreSetting,
  node: StartingNode
) {
  if (yield* isHarmless(store, setting, node)) return
  return yield* new InvalidOptions({
    option: "restore",
    detail:
      `this node has data, so it restores nothing. To restore ${setting.history}, stop all nodes, and move their directories aside. ` +
      "To keep the data, remove the setting"
  })
})

const isHarmless = Effect.fnUntraced(function* (store: Service, setting: RestoreSetting, node: StartingNode) {
  const namedHistory = Keys.withoutBranch(setting.history)
  const { clusterId } = node
  const ownHistory = clusterId === undefined ? undefined : Keys.toHistory({ ...node, clusterId })
  // A restore starts a new history, so this cluster can't have come from a restore of its own. That setting
  // is still in force, but a restore of the latest state would lose nothing that was archived.
  if (namedHistory === ownHistory) return setting.at === "latest"

  // Any other history is harmless if the archive lacks it, or if it has already been restored.
  const [outline] = yield* Reader.readOutlines(store, `${namedHistory}/`)
  return outline === undefined || outline.isSpent
})
