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
  "61baa8373": [
    "archive/Archive.Archive.layer(node).Service.takeSnapshot is new and required",
    "core/Caller.anonymous was removed",
    'core/RaftError.AnyReason can now also be "SnapshotFailed"',
    'core/RaftError.fromReason() has a type argument that can now also be "SnapshotFailed"',
    'core/RaftError.fromReason(reason) can now also be "SnapshotFailed"',
    'core/RaftError.fromReason<> can now also be "SnapshotFailed"',
    'node/Admin.api has a type argument that can now also be HttpApiEndpoint<"takeSnapshot", "POST", "/snapshot", never, never, toCodecJson<Struct<{ readonly nodeId: optionalKey<String>; }>>, never, toCodecJson<...>, toCodecJson<...>, RefuseBadRequests, never>',
    'node/NodeHttp.toFailure(error) has a type argument that can now also be "SnapshotFailed"',
    "node/NodeRaft.launch(app).Service.takeSnapshot is new and required"
  ]
}
