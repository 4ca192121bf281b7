/**
 * The _position_ of a database: what it stores with each commit, so that a restarted node can continue from
 * that commit. It has everything that a snapshot of this one state machine would have, except the bytes of
 * the state, which are the database itself.
 */
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import { StoreId } from "../../raft/model/NodeId.ts"
import { SnapshotMeta } from "../model/SnapshotMeta.ts"

export interface Position {
  /**
   * The last log entry that the commit includes, and the rest of a snapshot's metadata. Its `machines` has
   * only this machine.
   */
  readonly meta: SnapshotMeta
  /** The machine's sessions and schedule, encoded as in a snapshot. */
  readonly tables: Uint8Array
}

/**
 * The stored form of a position. The metadata is JSON, as in snapshots, so that a later release can add
 * fields.
 */
export const codec = BinaryCodec.fromSchema(
  Schema.Struct({
    /** The node's store, whose log the position refers to. */
    storeId: StoreId,
    meta: Schema.fromJsonString(Schema.toCodecJson(SnapshotMeta)),
    tables: Schema.Uint8Array
  })
)
