/**
 * The JSON form of entries, which the command prints. It is apart from `unstable` so that `@effect-raft/etcd`
 * does not load it.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { decodeText, of as entryToJson, ofChange as changeToJson } from "./internal/http/JsonEntry.ts"
