/**
 * Gives a node its archive. This package does not depend on `@effect-raft/archive`, so it knows only the
 * shape of one.
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import type * as StateMachine from "@effect-raft/core/StateMachine"
import * as Context from "effect/Context"
import { identity } from "effect/Function"
import * as Layer from "effect/Layer"

interface Place {
  readonly nodeId: string
  readonly members?: Readonly<Record<string, string>> | undefined
  readonly directory: string
}

export interface Archive {
  readonly "~layerOnFiles": <E>(
    makeNode: (mapNode: (node: RaftNode["Service"]) => RaftNode["Service"]) => Layer.Layer<RaftNode, E>,
    place: Place & { readonly machines: ReadonlyArray<{ readonly key: string }> }
  ) => Layer.Layer<RaftNode, E | InvalidOptions | StorageError>
}

/** Wraps the core's layer, below the admin API. */
export type Wrap = <E, R>(core: Layer.Layer<RaftNode, E, R>) => Layer.Layer<RaftNode, E, R>

/**
 * An archive builds the node again after a restore, and keeps it from being ready until the other members are
 * voters.
 */
export const layer = <E>(
  machines: StateMachine.Machines,
  { archive, directory, members, nodeId }: Place & { readonly archive?: Archive | undefined },
  assemble: (wrap: Wrap) => Layer.Layer<RaftNode, E>
): Layer.Layer<RaftNode, E | InvalidOptions | StorageError> =>
  archive === undefined
    ? assemble(identity)
    : archive["~layerOnFiles"](
        (mapNode) =>
          assemble((core) =>
            Layer.flatMap(core, (context) =>
              Layer.succeedContext(Context.add(context, RaftNode, mapNode(Context.get(context, RaftNode))))
            )
          ),
        { directory, members, nodeId, machines: [machines].flat() }
      )
