/**
 * The internals that the dashboard needs to describe a node, and to pass requests on to other nodes.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { clusterHeader, pinned, preflight } from "./internal/admin/Endpoint.ts"
export { redactMachine } from "./internal/admin/Machines.ts"
export { toMembers } from "./internal/admin/Members.ts"
