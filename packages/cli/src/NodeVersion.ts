/**
 * Checks that the CLI runs on a supported version of Node.js. `main.ts` does this before it loads the rest of
 * the CLI, so that the user gets a clear message instead of an error from some import. This file imports
 * nothing, so that an older Node can run it.
 */

/** The oldest supported version, as in `engines`. Node 26.0 lacks parts of `node:sqlite` that we need. */
const oldest = { major: 26, minor: 1 }

/**
 * Returns why the CLI cannot run on this runtime, or `undefined` if it can. `versions` is `process.versions`.
 *
 * Bun and Deno also report a version of Node. They are refused anyway, because the CLI is tested only on Node
 * (see "Versions of Node" in docs/compatibility.md).
 */
export const check = (
  versions: Readonly<Partial<Record<"node" | "bun" | "deno", string>>>
): string | undefined => {
  const { bun, deno, node = "" } = versions
  const needed = `${oldest.major}.${oldest.minor} or newer is needed`
  if (bun !== undefined) return `this is Bun ${bun}, and Node ${needed}`
  if (deno !== undefined) return `this is Deno ${deno}, and Node ${needed}`
  const [major = 0, minor = 0] = node.split(".").map(Number)
  const isSupported = major > oldest.major || (major === oldest.major && minor >= oldest.minor)
  if (isSupported) return undefined
  return `this is Node ${node}, and ${needed}. Install it from https://nodejs.org`
}
