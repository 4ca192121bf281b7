/**
 * The modules that most programs need. All others are imported by their path, such as `@effect-raft/core/Raft`.
 */
export * as Backup from "./Backup.ts"
export * as CertificateRole from "./CertificateRole.ts"
export * as Identity from "./Identity.ts"
export * as Leadership from "./Leadership.ts"
export * as LogEntry from "./LogEntry.ts"
export * as Membership from "./Membership.ts"
export * as Monotonic from "./Monotonic.ts"
export * as RaftClientTransport from "./RaftClientTransport.ts"
export * as RaftConfig from "./RaftConfig.ts"
export * as RaftError from "./RaftError.ts"
export * as RaftMessage from "./RaftMessage.ts"
export * as RaftStorage from "./RaftStorage.ts"
export * as RaftTrace from "./RaftTrace.ts"
export * as RaftTransport from "./RaftTransport.ts"
export * as StateMachine from "./StateMachine.ts"
