/**
 * The JSON form of entries and changes, which the CLI prints. These exports are separate from `unstable.ts`,
 * so that `@effect-raft/etcd`, which imports that module, does not load them.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { decodeText, of as entryToJson, ofChange as changeToJson } from "./internal/http/JsonEntry.ts"
