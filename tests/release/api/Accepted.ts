/**
 * The breaking changes of the public API that we intend. `declarations.api.test.ts` compares the API with
 * that of the last release, and fails unless the breaking changes that it finds are exactly those listed
 * here.
 *
 * The key is the release that the changes break, as the failing test names it. To accept a change, copy its
 * line as `.ci/run api` prints it, and give users an upgrade step (see docs/compatibility-rules.md). After a
 * release, delete the lines under the previous one.
 */
export const accepted: Readonly<Record<string, ReadonlyArray<string>>> = {
  "85a80ca3c": [
    // `RaftNode` has a new method.
    "archive/Archive.Archive.layer(node).Service.cancelFailed is new and required",
    // Four fields of `Admin.Status` are now required, so their Schemas are no longer wrapped in
    // `optionalKey`.
    "node/Admin.Status.problems has a type argument that has changed from $Array<String> to String",
    "node/Admin.Status.problems has changed from optionalKey<S> to $Array<S>",
    "node/Admin.Status.problems is now required",
    "node/Admin.Status.timeouts has a type argument that has lost a signature",
    "node/Admin.Status.timeouts has changed from optionalKey<S> to Struct<Fields>",
    "node/Admin.Status.timeouts is now required",
    "node/Admin.Status.timeouts.DecodingServices was removed",
    "node/Admin.Status.timeouts.Encoded was removed",
    "node/Admin.Status.timeouts.EncodingServices was removed",
    "node/Admin.Status.timeouts.Iso was removed",
    "node/Admin.Status.timeouts.Rebuild was removed",
    "node/Admin.Status.timeouts.Type was removed",
    "node/Admin.Status.timeouts.annotate was removed",
    "node/Admin.Status.timeouts.annotateKey was removed",
    "node/Admin.Status.timeouts.ast was removed",
    "node/Admin.Status.timeouts.check was removed",
    "node/Admin.Status.timeouts.fields was removed",
    "node/Admin.Status.timeouts.make was removed",
    "node/Admin.Status.timeouts.makeEffect was removed",
    "node/Admin.Status.timeouts.makeOption was removed",
    "node/Admin.Status.timeouts.mapFields was removed",
    "node/Admin.Status.timeouts.pipe was removed",
    "node/Admin.Status.timeouts.rebuild was removed",
    "node/Admin.Status.timeouts.~effect/Schema/Schema was removed",
    "node/Admin.Status.uptimeSeconds has changed from optionalKey<Natural> to Natural",
    "node/Admin.Status.uptimeSeconds is now required",
    "node/Admin.Status.version has changed from optionalKey<String> to String",
    "node/Admin.Status.version is now required",
    "node/Admin.api.timeouts has a type argument that has lost a signature",
    // The role `monitor` is new.
    'core/Caller.Caller.role can now also be "monitor"',
    'core/CertificateRole.CertificateRole can now also be "monitor"',
    'core/CertificateRole.CertificateRole has a type argument that has changed from "node" to "operator"',
    'core/CertificateRole.CertificateRole has a type argument that has changed from "operator" to "writer"',
    'core/CertificateRole.CertificateRole has a type argument that has changed from "reader" to "monitor"',
    'core/CertificateRole.CertificateRole has a type argument that has changed from "writer" to "reader"',
    'core/CertificateRole.CertificateRole has a type argument that has changed from nothing to "node"',
    "core/CertificateRole.CertificateRole has a type argument that has changed from readonly [?, ?, ?, ?] to readonly [?, ?, ?, ?, ?]",
    'core/CertificateRole.RoleOf() can now also be "monitor"',
    'core/CertificateRole.includes(needed) can now also be "monitor"',
    'core/CertificateRole.includes(role) can now also be "monitor"',
    'core/CertificateRole.layer(roleOf)() can now also be "monitor"',
    'core/CertificateRole.ofPeer() can now also be "monitor"',
    'core/RaftError.Forbidden(args).needed can now also be "monitor"',
    'core/RaftError.Forbidden(args).role can now also be "monitor"',
    'core/RaftError.Forbidden.Encoded.needed can now also be "monitor"',
    'core/RaftError.Forbidden.Encoded.role can now also be "monitor"',
    'core/RaftError.Forbidden.Iso.needed can now also be "monitor"',
    'core/RaftError.Forbidden.Iso.role can now also be "monitor"',
    'core/RaftError.Forbidden.needed can now also be "monitor"',
    'core/RaftError.Forbidden.role can now also be "monitor"',
    'core/RaftError.fromReason(reason).needed can now also be "monitor"',
    'core/RaftError.fromReason(reason).role can now also be "monitor"',
    'core/StateMachine.Allow(caller).role can now also be "monitor"',
    'core/StateMachine.Commands.role can now also be "monitor"',
    'core/StateMachine.implement<>.role can now also be "monitor"',
    'etcd/EtcdClient.EtcdClient.call(request).Range.role can now also be "monitor"',
    'etcd/EtcdClient.Request.Range.role can now also be "monitor"',
    'kv/Auth.Auth.Service.identify(credentials).role can now also be "monitor"',
    'kv/Auth.Credentials.role can now also be "monitor"',
    'node/NodeHttp.Role.Service can now also be "monitor"',
    'node/NodeHttp.Role.__@unifySymbol has a type argument that can now also be "monitor"',
    'node/NodeHttp.Role.~effect/Effect has a type argument that can now also be "monitor"',
    'node/NodeHttp.Rules.role can now also be "monitor"',
    'node/NodeHttp.Server.Service.addRoute(rules).role can now also be "monitor"',
    'node/NodeHttp.Server.Service.roleOf() can now also be "monitor"',
    'sqlite/SqlMachine.Service()(definition).commands.role can now also be "monitor"',
    'sqlite/SqlMachine.implement(handlers).role can now also be "monitor"'
  ]
}
