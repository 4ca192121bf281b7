/**
 * The probe as plain JavaScript in an address of its own. A process that loads it as TypeScript loads what strips
 * the types as well, and uses 15 MB more than a process that is not measured.
 */
import * as NodeFs from "node:fs"
import * as NodeModule from "node:module"

const probe = new URL("./Probe.ts", import.meta.url)

/** What `node --import` takes. Nothing in it needs quotes in `NODE_OPTIONS`. */
export const address = (): string => {
  const javaScript = NodeModule.stripTypeScriptTypes(NodeFs.readFileSync(probe, "utf8"))
  return `data:text/javascript,${encodeURIComponent(javaScript)}`
}
