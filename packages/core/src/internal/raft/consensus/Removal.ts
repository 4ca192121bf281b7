/**
 * What a node knows about its own removal (thesis, section 4.2.2).
 *
 * A configuration without the node is not enough. A node that joins has such configurations in its log, and
 * if its name was in use before, it even replays a removal of that name. A node that starts with its own
 * removal in its log may have been added again meanwhile.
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
