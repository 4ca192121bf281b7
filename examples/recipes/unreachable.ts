import { Stream } from "effect"
import { RaftNode } from "@effect-raft/core"

export const unreachable = Stream.unwrap(RaftNode.RaftNode.useSync((node) => node.statusChanges)).pipe(
  Stream.filter(({ role }) => role === "Leader"),
  Stream.map(({ peers }) => peers.filter((peer) => !peer.isReachable).map((peer) => peer.nodeId)),
  Stream.changes
)
