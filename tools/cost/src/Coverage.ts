/** Counts the calls of every JavaScript function in this thread, with V8's precise coverage. */
import { Session } from "node:inspector/promises"

export interface FunctionCalls {
  /** The URL of the function's module. */
  readonly url: string
  /** Empty for an anonymous function. */
  readonly name: string
  /** Where the function starts in its module, in characters. */
  readonly offset: number
  readonly calls: number
}

const session = new Session()
const toolUrl = new URL(".", import.meta.url).href

export const start = async (): Promise<void> => {
  session.connect()
  await session.post("Profiler.enable")
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false })
}

/** The calls since the previous `take`, without those of this tool's own functions. */
export const take = async (): Promise<ReadonlyArray<FunctionCalls>> => {
  const { result } = await session.post("Profiler.takePreciseCoverage")
  return result
    .filter(({ url }) => !url.startsWith(toolUrl))
    .flatMap(({ functions, url }) =>
      functions.flatMap(({ functionName: name, ranges: [whole] }) =>
        whole === undefined || whole.count === 0
          ? []
          : [{ url, name, offset: whole.startOffset, calls: whole.count }]
      )
    )
}
