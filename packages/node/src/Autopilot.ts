/**
 * The autopilot: the cluster manages its own membership, so that no operator has to run `effect-raft member`.
 *
 * - A voter that comes back with an empty or outdated directory catches up as a learner, and is then made a
 *   voter again.
 * - With a {@link MemberSource}, the leader adds and removes members until they match the declared members.
 * - With `maxStopDelay`, a node that the majority needs delays its shutdown.
 *
 * Turn it on with the option `autopilot` of `NodeRaft.layer` or `NodeRaft.layerService`. {@link layer} is for
 * a node that you assemble yourself, and for test clusters. The autopilot never touches a node's data. See
 * docs/guides/operate/autopilot.md.
 *
 * @since 0.1.0
 */
import type { Administration } from "@effect-raft/core/RaftNode"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Pilot from "./internal/autopilot/Pilot.ts"
import {
  Autopilot,
  type KubernetesOptions,
  MemberSource,
  type Options
} from "./internal/autopilot/AutopilotServices.ts"

export {
  Autopilot,
  type KubernetesOptions,
  MemberSource,
  type Options,
  SourceUnavailable,
  Status,
  StopVerdict
} from "./internal/autopilot/AutopilotServices.ts"

/**
 * Runs the autopilot on a node until the layer is released. `node` is the service of that node: `RaftNode`,
 * or `Raft`. Give every member the same options. The autopilot needs nothing but the node and the `Clock`, so
 * it runs in a test cluster under `TestClock`.
 *
 * Fails with `InvalidOptions` for an invalid option, or if the node already has an autopilot.
 *
 * **Example**
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { RaftNode } from "@effect-raft/core/RaftNode"
 * import { Autopilot } from "@effect-raft/node"
 *
 * const declared = { n1: "memory:n1", n2: "memory:n2", n3: "memory:n3" }
 * const source = Layer.succeed(Autopilot.MemberSource, { read: Effect.sync(() => declared) })
 * const app = Autopilot.layer(RaftNode, { source })
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = <Node>(
  node: Effect.Effect<Administration, never, Node>,
  options: Options = {}
): Layer.Layer<Autopilot, InvalidOptions, Node> =>
  Layer.effect(
    Autopilot,
    Effect.flatMap(node, (service) => Pilot.start(service, options))
  )

/**
 * Declares the pods of a StatefulSet as the members: `NAME-0` to `NAME-(replicas - 1)`, so each node's id
 * must be the name of its pod. It reads the StatefulSet's `scale` from the API server, with the pod's service
 * account, which needs only permission to `get` that resource. Fails with `InvalidOptions` outside a pod, and
 * if the pod has no token.
 *
 * **Example**
 *
 * ```ts
 * import { Autopilot } from "@effect-raft/node"
 *
 * const autopilot: Autopilot.Options = {
 *   source: Autopilot.layerKubernetes({ statefulSet: "shop", port: 7001 }),
 *   maxStopDelay: "4 minutes"
 * }
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layerKubernetes = (options: KubernetesOptions): Layer.Layer<MemberSource, InvalidOptions> =>
  Layer.effect(
    MemberSource,
    // The module imports Effect's HTTP client, so it is loaded only by processes that use it.
    Effect.flatMap(
      Effect.promise(() => import("./internal/autopilot/Kubernetes.ts")),
      ({ make }) => make(options)
    )
  )
