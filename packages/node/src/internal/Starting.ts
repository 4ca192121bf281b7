import * as Context from "effect/Context"

/**
 * Whether `NodeRaft.launch` is still building the application's layers. They may yet add routes, so the
 * server must not tell a client that its path does not exist.
 */
export const IsStarting = Context.Reference<() => boolean>("@effect-raft/node/IsStarting", {
  defaultValue: () => () => false
})
