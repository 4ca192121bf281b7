/**
 * Counts the calls of every JavaScript function in this thread, with V8's precise coverage. This is the
 * source of all counts of `pnpm cost`, except those of bytes and copies.
 */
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
/** The folder of this tool. The calls of its own functions are left out. */
const toolUrl = new URL(".", import.meta.url).href

/** Starts counting. Call it before loading the code that is to be counted; see `main.ts`. */
export const start = async (): Promise<void> => {
  session.connect()
  await session.post("Profiler.enable")
  // Without `detailed`, V8 reports one range for each function, and none for the blocks within it.
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false })
}

/**
 * Returns the calls since the previous `take`, and resets V8's counts. Functions without a call are left out.
 */
export const take = async (): Promise<ReadonlyArray<FunctionCalls>> => {
  const { result } = await session.post("Profiler.takePreciseCoverage")
  return result
    .filter(({ url }) => !url.startsWith(toolUrl))
    .flatMap(({ functions, url }) =>
      functions.flatMap(({ functionName: name, ranges: [wholeFunction] }) =>
        wholeFunction === undefined || wholeFunction.count === 0
          ? []
          : [{ url, name, offset: wholeFunction.startOffset, calls: wholeFunction.count }]
      )
    )
}
