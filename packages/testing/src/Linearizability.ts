/**
 * Records what clients saw, and checks that it is linearizable: that each operation could have taken effect
 * at a single instant between its call and its return (Herlihy and Wing, 1990). It knows nothing about the
 * cluster, so it also works for real processes. See docs/concepts/linearizability.md.
 *
 * @since 0.1.0
 */
export { make as makeRecorder, type Operation, type Recorder } from "./internal/linearizability/History.ts"
export {
  decode as decodeKvHistory,
  encode as encodeKvHistory,
  MalformedLine
} from "./internal/linearizability/KvHistoryText.ts"
export {
  type KvInput,
  KvModel,
  type KvOperation,
  type KvOutput,
  type KvState
} from "./internal/linearizability/KvModel.ts"
export { check, render, type Verdict } from "./internal/linearizability/Linearizability.ts"
export { type Model, Unknown } from "./internal/linearizability/Model.ts"
