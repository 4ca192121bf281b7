/**
 * The runtime that the binary needs. This file imports nothing, so that an older Node can run it.
 */

/** The first version with `node:sqlite`, for the log's lock, and with type stripping. */
const oldest = { major: 22, minor: 19 }

/**
 * Why the binary cannot run on these versions (`process.versions`); `undefined` if it can. Bun and Deno also
 * report a Node version, but the binary is tested on Node only: docs/compatibility.md, "Versions of Node".
 */
export const check = (
  versions: Readonly<Partial<Record<"node" | "bun" | "deno", string>>>
): string | undefined => {
  const { bun, deno, node = "" } = versions
  const needed = `${oldest.major}.${oldest.minor} or newer is needed`
  if (bun !== undefined) return `this is Bun ${bun}, and Node ${needed}`
  if (deno !== undefined) return `this is Deno ${deno}, and Node ${needed}`
  const [major = 0, minor = 0] = node.split(".").map(Number)
  if (major > oldest.major || (major === oldest.major && minor >= oldest.minor)) return undefined
  return `this is Node ${node}, and ${needed}. In the repository, \`npx -y pnpm@12 effect-raft\` uses its own Node`
}
