/**
 * Connects a node to its _archive_, the bucket or directory to which the cluster uploads its backups and its
 * log. `Assembly` uses this for the option `archive` of `NodeRaft.layer`.
 *
 * An archive must control how the node is built, for two reasons. After it has restored the node's data, it
 * builds the node again. And it replaces the node's `ready`, so that a restored node is not ready until the
 * other members are voters. So the archive gets a function that makes the node's layer, and not a finished
 * layer.
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as Context from "effect/Context"
import { identity } from "effect/Function"
import * as Layer from "effect/Layer"

/** The options of a node that its archive needs to know. */
interface NodeSpec {
  readonly nodeId: string
  readonly members?: Readonly<Record<string, string>> | undefined
  readonly directory: string
}

/** Given the node's service, returns the one that the admin API and the application get instead. */
type MapNode = (node: RaftNode["Service"]) => RaftNode["Service"]

/**
 * The part of `Archive.make`'s result that a node uses. It is declared here because this package does not
 * depend on `@effect-raft/archive`.
 */
export interface Archive {
  readonly "~layerOnFiles": <E>(
    makeNode: (mapNode: MapNode) => Layer.Layer<RaftNode, E>,
    spec: NodeSpec & { readonly machines: ReadonlyArray<{ readonly key: string }> }
  ) => Layer.Layer<RaftNode, E | InvalidOptions | StorageError>
}

/**
 * Wraps the core's layer before the admin API is built on it, so that the readiness probe sees the change.
 */
export type Wrap = <E, R>(core: Layer.Layer<RaftNode, E, R>) => Layer.Layer<RaftNode, E, R>

/**
 * The layer of a node, with its archive if it has one. `assemble` makes the layer of the whole node, and must
 * apply `wrap` to the core's layer within it.
 */
export const layer = <E>(
  machines: StateMachine.Machines,
  { archive, directory, members, nodeId }: NodeSpec & { readonly archive?: Archive | undefined },
  assemble: (wrap: Wrap) => Layer.Layer<RaftNode, E>
): Layer.Layer<RaftNode, E | InvalidOptions | StorageError> => {
  if (archive === undefined) return assemble(identity)
  const makeNode = (mapNode: MapNode) => assemble((core) => replaceNode(core, mapNode))
  return archive["~layerOnFiles"](makeNode, { directory, members, nodeId, machines: [machines].flat() })
}

/** Replaces the `RaftNode` that `core` provides, and keeps its other services, such as the state machines. */
const replaceNode = <E, R>(
  core: Layer.Layer<RaftNode, E, R>,
  mapNode: MapNode
): Layer.Layer<RaftNode, E, R> =>
  Layer.flatMap(core, (context) => {
    const node = mapNode(Context.get(context, RaftNode))
    return Layer.succeedContext(Context.add(context, RaftNode, node))
  })
