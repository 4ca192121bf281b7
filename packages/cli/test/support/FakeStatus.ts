/**
 * The status of a node in a made-up, healthy cluster, which has the follower n1 and the leader n2. They
 * advertise URLs at port 0, which cannot be reached.
 */
export const of = (nodeId: string) => {
  const members = ["n1", "n2"].map((id) => {
    const urls = { address: `${id}.internal:7001`, http: `http://127.0.0.1:0/${id}`, clients: null }
    return { id, ...urls, membership: "voter", refusal: null }
  })
  const indexes = { commitIndex: 1, appliedIndex: 1, lastIndex: 1 }
  const role = nodeId === "n2" ? "Leader" : "Follower"
  const common = {
    clusterName: "effect-raft",
    clusterId: null,
    bootstrapBlockedReason: null,
    groupId: "default",
    problems: [],
    version: "0.1.0",
    uptimeSeconds: 60,
    timeouts: { electionMillis: 1000, heartbeatMillis: 100, requestMillis: 5000 },
    machines: [],
    peers: [],
    releases: [
      { nodeId: "n1", apiHash: "0000aaaa", label: null },
      { nodeId: "n2", apiHash: "0000bbbb", label: "v2" }
    ],
    health: {
      state: "Healthy",
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    },
    term: 1,
    leader: "n2",
    members
  }
  return { nodeId, role, ...indexes, ...common }
}
