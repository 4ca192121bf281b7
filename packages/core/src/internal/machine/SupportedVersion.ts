/** How a node tells its peers which state machines it has, and the highest version of each that it supports. */
import type { Machine } from "./Machine.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import * as StateDigest from "../model/StateDigest.ts"

type Versioned = Pick<Machine, "id" | "firstVersion" | "migrations" | "version">

/** The transport attribute. Its value lists `id:version`, or `id:version:hash` with `migrations`, separated by commas. */
const attribute = "machines"

export const highest = ({ firstVersion, version }: Versioned, config: ResolvedConfig): number =>
  Math.max(firstVersion, Math.min(version, config.maxMachineVersion))

const describe = (machine: Versioned, config: ResolvedConfig): string => {
  const version = highest(machine, config)
  const scripts = machine.migrations?.scripts.slice(0, version + 1)
  const hash = scripts && StateDigest.ofBytes(new TextEncoder().encode(JSON.stringify(scripts)))
  return `${machine.id}:${version}${hash === undefined ? "" : `:${hash}`}`
}

const find = (attributes: Readonly<Record<string, string>>, { id }: Versioned) =>
  attributes[attribute]?.split(",").find((each) => each.startsWith(`${id}:`))

export const toAttributes = (
  machines: ReadonlyArray<Versioned>,
  config: ResolvedConfig
): Record<string, string> => ({
  [attribute]: machines.map((machine) => describe(machine, config)).join()
})

/** The version that a peer announces; -1 if it lacks the machine, or has not connected. */
export const fromAttributes = (attributes: Readonly<Record<string, string>>, machine: Versioned): number => {
  const version = Number(find(attributes, machine)?.split(":")[1])
  return Number.isSafeInteger(version) && version >= 0 ? version : -1
}

/** Whether a peer announces the version of this node, but with other migrations. */
export const hasOtherScripts = (
  attributes: Readonly<Record<string, string>>,
  machine: Versioned,
  config: ResolvedConfig
): boolean =>
  fromAttributes(attributes, machine) === highest(machine, config) &&
  find(attributes, machine) !== describe(machine, config)
