/**
 * Reads a CPU profile that Node has written (`--cpu-prof`), and sums up the time in which the process was
 * busy, both by function and by part of the system (see `Parts.ts`). `ProfileCli.ts` prints the result.
 */
import * as Schema from "effect/Schema"
import * as Parts from "./Parts.ts"

/** The fields that we need from V8's `.cpuprofile` format. All times are in microseconds. */
const CpuProfile = Schema.Struct({
  startTime: Schema.Finite,
  endTime: Schema.Finite,
  /** The call tree. The children of a node are the ids of the calls that it has made. */
  nodes: Schema.Array(
    Schema.Struct({
      id: Schema.Int,
      callFrame: Schema.Struct({
        functionName: Schema.String,
        url: Schema.String,
        /** Counts from 0. */
        lineNumber: Schema.Int
      }),
      children: Schema.optionalKey(Schema.Array(Schema.Int))
    })
  ),
  /** For each sample, the id of the node that was running. */
  samples: Schema.Array(Schema.Int),
  /** For each sample, the time since the previous one. */
  timeDeltas: Schema.Array(Schema.Finite)
})
type CpuProfile = typeof CpuProfile.Type

export const decode = Schema.decodeEffect(Schema.fromJsonString(CpuProfile))

/**
 * Samples in these functions don't count: the process was waiting, or was exiting and writing its profile.
 */
const ignoredFunctions = new Set(["(idle)", "reallyExit"])

export interface Breakdown {
  readonly busyMicros: number
  /** The time of each part, the largest first. */
  readonly parts: ReadonlyArray<readonly [part: string, micros: number]>
  /** The time of each function without the functions that it calls, the largest first. */
  readonly functions: ReadonlyArray<readonly [name: string, micros: number]>
}

/** Sums up the last `lastMicros` of a profile. That leaves out the start of the process and its warm-up. */
export const breakDown = (profile: CpuProfile, lastMicros: number): Breakdown => {
  const nodesById = new Map(profile.nodes.map((node) => [node.id, node]))
  const callerIds = new Map(
    profile.nodes.flatMap(({ children = [], id }) => children.map((childId) => [childId, id]))
  )

  /** Walks from the running function towards its callers, until it finds a file that belongs to a part. */
  const findPart = (runningId: number): string => {
    for (let id: number | undefined = runningId; id !== undefined; id = callerIds.get(id)) {
      const part = Parts.partOf(nodesById.get(id)?.callFrame.url ?? "")
      if (part !== undefined) return part
    }
    return Parts.runtime
  }

  const countFromMicros = profile.endTime - lastMicros
  const microsByPart = new Map<string, number>()
  const microsByFunction = new Map<string, number>()
  let busyMicros = 0
  let sampledAtMicros = profile.startTime
  for (const [index, runningId] of profile.samples.entries()) {
    const micros = profile.timeDeltas[index] ?? 0
    sampledAtMicros += micros
    const { functionName, lineNumber, url } = nodesById.get(runningId)!.callFrame
    if (ignoredFunctions.has(functionName) || sampledAtMicros < countFromMicros) continue

    const part = functionName === "(garbage collector)" ? Parts.garbageCollection : findPart(runningId)
    const functionLabel = `${functionName || "(anonymous)"} ${shortenUrl(url)}:${lineNumber + 1}`
    busyMicros += micros
    add(microsByPart, part, micros)
    add(microsByFunction, functionLabel, micros)
  }
  return { busyMicros, parts: largestFirst(microsByPart), functions: largestFirst(microsByFunction) }
}

const add = (sums: Map<string, number>, key: string, micros: number): void => {
  sums.set(key, (sums.get(key) ?? 0) + micros)
}

const largestFirst = (sums: ReadonlyMap<string, number>) => Array.from(sums).sort((a, b) => b[1] - a[1])

/** Drops everything before the package's folder, which leaves a path such as `core/src/RaftNode.ts`. */
const shortenUrl = (url: string): string => url.replace(/^.*\/(node_modules|packages|apps)\//, "")
