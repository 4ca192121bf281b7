import * as Context from "effect/Context"

/**
 * Tells the HTTP server whether `NodeRaft.launch` is still building the application's layers. The server
 * already listens during that time, but the layers may yet add routes, or the check of passwords. So the
 * server answers 503 to a request for an unknown path, instead of 404, and to one with credentials that it
 * cannot check yet.
 *
 * Without `NodeRaft.launch`, the function always returns `false`.
 */
export const IsStarting = Context.Reference<() => boolean>("@effect-raft/node/IsStarting", {
  defaultValue: () => () => false
})
