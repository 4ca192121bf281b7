/**
 * The breaking changes of the API that we intend, under the release that they break. Copy each line as
 * `.ci/run api` prints it, and tell users in the changeset how to adapt. After a release, delete the lines
 * under the previous one.
 */
export const accepted: Readonly<Record<string, ReadonlyArray<string>>> = {
  "35e2fd85b": [
    "core/RaftClientTransport.AcceptOptions was removed",
    "core/RaftClientTransport.AcceptedConnection was removed",
    "core/RaftClientTransport.Capacity was removed",
    "core/RaftClientTransport.ClientAnswer was removed",
    "core/RaftClientTransport.ClientConnection was removed",
    "core/RaftClientTransport.ClientListener was removed",
    "core/RaftClientTransport.ClientRequest was removed",
    "core/RaftClientTransport.ConnectFailed was removed",
    "core/RaftClientTransport.ConnectOptions was removed",
    "core/RaftClientTransport.ConnectionHandler was removed",
    "core/RaftClientTransport.MemoryClients.Service.listen was removed",
    "core/RaftClientTransport.MemoryClients.Service.transport was removed",
    "core/RaftClientTransport.RaftClientListener was removed",
    "core/RaftClientTransport.RaftClientService was removed",
    "core/RaftClientTransport.RaftClientTransport.Service.connect was removed",
    "core/RaftClientTransport.RaftClientTransport.Service.validateAddress was removed",
    "core/RaftClientTransport.ServerHandshake was removed",
    "core/RaftClientTransport.checkHello was removed",
    "core/RaftNode.RaftNode.Service.clientService was removed",
    // Every node has it, so only a fake of a node must adapt.
    "node/Autopilot.layer(node).config.heartbeatInterval is new and required",
    // An option that accepts one more type. Only code that reads it from an options object must adapt.
    "core/OnDiskRaft.Options.preferredLeader can now also be readonly string[]",
    "core/OnDiskRaft.layer(options).preferredLeader can now also be readonly string[]",
    "core/Raft.Options.preferredLeader can now also be readonly string[]",
    "core/Raft.layer(options).preferredLeader can now also be readonly string[]",
    "core/RaftNode.Options.preferredLeader can now also be readonly string[]",
    "core/StateMachine.layer(options).preferredLeader can now also be readonly string[]",
    "node/NodeRaft.Options.preferredLeader can now also be readonly string[]",
    "node/NodeRaft.PartialOptions.preferredLeader can now also be readonly string[]",
    "node/NodeRaft.ServiceOptions.preferredLeader can now also be readonly string[]",
    "node/NodeRaft.layer(all).preferredLeader can now also be readonly string[]",
    "node/NodeRaft.layerOnDisk(options).preferredLeader can now also be readonly string[]",
    "node/NodeRaft.layerOnDiskConfig(options).preferredLeader can now also be readonly string[]",
    "node/NodeRaft.layerOnDiskConfig<>.preferredLeader can now also be readonly string[]",
    "node/NodeRaft.layerService(options).preferredLeader can now also be readonly string[]",
    "node/NodeRaft.optionsFromEnv(defaults).preferredLeader can now also be readonly string[]",
    // New counters of the simulator, which users only read.
    "testing/RaftTest.SimulationFailed(report).counters.committedByOneVoter is new and required",
    "testing/RaftTest.SimulationFailed(report).counters.committedByTwoVoters is new and required",
    "testing/RaftTest.SimulationFailed(report).counters.jointElections is new and required",
    "testing/RaftTest.SimulationFailed(report).counters.partsAtFollowers is new and required",
    "testing/RaftTest.SimulationFailed(report).counters.partsAtLeaders is new and required",
    "transport-tcp/TcpClientServer.TcpClientServer was removed",
    "transport-tcp/TcpClientServer.make was removed",
    "transport-tcp/TcpClientTransport.layer() has a type argument that has changed from InvalidOptions to CredentialsInvalid | InvalidOptions",
    "transport-tcp/TcpClientTransport.layerTls was removed",
    "transport-tcp/TcpClientTransport.make was removed"
  ]
}
