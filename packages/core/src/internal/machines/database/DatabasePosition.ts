/**
 * What a database stores with each commit, so that the node can continue from it: all that a snapshot of this
 * machine alone has, except the bytes of the state.
 */
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import { StoreId } from "../../raft/model/NodeId.ts"
import { SnapshotMeta } from "../model/SnapshotMeta.ts"

export interface Position {
  /** It has one section. */
  readonly meta: SnapshotMeta
  /** The encoded sessions and schedule. */
  readonly tables: Uint8Array
}

/** The metadata is JSON, as in snapshots, so that a later release can add fields. */
export const codec = BinaryCodec.fromSchema(
  Schema.Struct({
    /** The store whose log it refers to. */
    storeId: StoreId,
    meta: Schema.fromJsonString(Schema.toCodecJson(SnapshotMeta)),
    tables: Schema.Uint8Array
  })
)
