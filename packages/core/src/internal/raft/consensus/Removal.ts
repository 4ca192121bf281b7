/**
 * Tells whether this node has been removed from the cluster (thesis, section 4.2.2). Its calls then fail at
 * once, instead of waiting for a leader that will never answer them, and the health check reports the
 * removal.
 *
 * It is not enough that the node's latest configuration lacks it:
 *
 * - A node that is joining receives the configurations from before it was added. If its id was in use before,
 *   it even receives the removal of that id.
 * - A node that starts with its own removal in its log may have been added again in the meantime.
 *
 * So only a configuration after `addedIndex` counts as a removal. At startup, that is the index of the node's
 * latest configuration. Later it is the index of a configuration that contains the node, which a leader
 * attaches to its appends.
 */
import * as Membership from "../model/Membership.ts"
import * as Configurations from "./Configurations.ts"
import type { NodeState } from "./NodeState.ts"

/** Whether the latest configuration removes this node. It may not be committed yet. */
export const isLeaving = ({ addedIndex, configurations, membership, self }: NodeState): boolean =>
  !Membership.isMember(membership, self) && Configurations.latest(configurations).index > addedIndex

/** Whether this node's removal is committed. No leader will accept its calls. */
export const isRemoved = (state: NodeState): boolean =>
  isLeaving(state) && Configurations.latest(state.configurations).index <= state.commitIndex
