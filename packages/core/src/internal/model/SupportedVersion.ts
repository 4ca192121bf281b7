/** How a node tells its peers the highest version of the state machine that it supports. */
import type { Machine } from "./Machine.ts"
import type { ResolvedConfig } from "./ResolvedConfig.ts"

/** The transport attribute that contains the highest version that a node supports. */
const attribute = "machineVersion"

/** The attributes by which a node announces the highest version that it supports. */
export const toAttributes = (machine: Versioned, config: ResolvedConfig): Record<string, string> => {
  const version = highest(machine, config)
  return version === 0 ? {} : { [attribute]: `${version}` }
}

type Versioned = Pick<Machine, "version">

export const highest = ({ version }: Versioned, config: ResolvedConfig): number =>
  Math.min(version, config.maxMachineVersion)

/** The version in a peer's attributes; 0 while it has not connected. */
export const fromAttributes = (attributes: Readonly<Record<string, string>>): number => {
  const version = Number(attributes[attribute] ?? "0")
  return Number.isSafeInteger(version) && version >= 0 ? version : 0
}
